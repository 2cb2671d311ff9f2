"""Creates certificate authorities and certificates with the program openssl."""
import contextlib
import os
import shutil
import ssl
import subprocess
import time

import grpc


def openssl(*arguments, cwd):
    subprocess.run(["openssl", *arguments], cwd=cwd, check=True, capture_output=True)


class Authority:
    """A certificate authority with its files in a folder. All paths are absolute."""

    def __init__(self, folder, name="ca"):
        self.folder, self.name, self.certificate = folder, name, os.path.join(folder, f"{name}.crt")
        openssl("req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-days", "30", "-subj", f"/CN={name}",
                "-keyout", f"{name}.key", "-out", f"{name}.crt", cwd=folder)
        with open(os.path.join(folder, f"{name}.index"), "w", encoding="ascii"):
            pass
        self.configuration = os.path.join(folder, f"{name}.cnf")
        with open(self.configuration, "w", encoding="ascii") as file:
            file.write(f"""[ca]
default_ca = authority
[authority]
database = {name}.index
new_certs_dir = .
rand_serial = yes
default_md = sha256
default_crl_days = 30
policy = policy
unique_subject = no
[policy]
commonName = optional
organizationName = optional
""")

    def run(self, *arguments):
        openssl("ca", "-batch", "-config", self.configuration, "-cert", f"{self.name}.crt", "-keyfile", f"{self.name}.key", *arguments, cwd=self.folder)

    def issue(self, name, common_name=None, is_expired=False, algorithm="ec", hosts="DNS:localhost, IP:127.0.0.1", seconds=86400, age=3600):
        """Creates a certificate for servers and clients. It has no common name if `common_name` is empty. Returns the paths of the certificate and its key."""
        with open(os.path.join(self.folder, f"{name}.ext"), "w", encoding="ascii") as file:
            file.write(f"subjectAltName = {hosts}\nextendedKeyUsage = serverAuth, clientAuth\n")
        curve = {"ec": "P-256", "P-384": "P-384"}.get(algorithm)
        options = ["ec", "-pkeyopt", f"ec_paramgen_curve:{curve}"] if curve else [algorithm]
        subject = "/O=nameless" if common_name == "" else f"/CN={common_name or name}"
        openssl("req", "-newkey", *options, "-nodes", "-utf8", "-subj", subject, "-keyout", f"{name}.key", "-out", f"{name}.csr", cwd=self.folder)
        now = time.time()
        start, end = (now - 7200, now - 3600) if is_expired else (now - age, now + seconds)
        self.run("-notext", "-preserveDN", "-extfile", f"{name}.ext", "-in", f"{name}.csr", "-out", f"{name}.crt",
                 "-startdate", time.strftime("%Y%m%d%H%M%SZ", time.gmtime(start)), "-enddate", time.strftime("%Y%m%d%H%M%SZ", time.gmtime(end)))
        return os.path.join(self.folder, f"{name}.crt"), os.path.join(self.folder, f"{name}.key")

    def revoke(self, *names):
        """Revokes certificates. Returns the path of the revocation list."""
        for name in names:
            self.run("-revoke", f"{name}.crt")
        self.run("-gencrl", "-out", f"{self.name}.crl")
        return os.path.join(self.folder, f"{self.name}.crl")


def credentials(authority, certificate=None, key=None):
    """Returns the credentials of a grpcio client. All arguments are paths."""
    files = []
    for path in (authority, key, certificate):
        if path:
            with open(path, "rb") as file:
                files.append(file.read())
        else:
            files.append(None)
    return grpc.ssl_channel_credentials(*files)


def context(authority, certificate, key):
    """Returns the SSL context of an HTTPS client. All arguments are paths."""
    found = ssl.create_default_context(cafile=authority)
    found.load_cert_chain(certificate, key)
    return found


def client_hello(protocol, curve=None):
    """Returns the first message of a TLS client. Without a `curve`, the host's openssl.cnf can select one that is five times as slow."""
    context, incoming, outgoing = ssl.create_default_context(), ssl.MemoryBIO(), ssl.MemoryBIO()
    context.set_alpn_protocols([protocol])
    if curve:
        context.set_ecdh_curve(curve)
    with contextlib.suppress(ssl.SSLWantReadError):
        context.wrap_bio(incoming, outgoing, server_hostname="localhost").do_handshake()
    return outgoing.read()


def replace(source, target):
    """Replaces a file atomically with a copy of another one, as tools for certificate rotation do."""
    shutil.copy(source, target + ".new")
    os.rename(target + ".new", target)
