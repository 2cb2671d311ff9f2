"""Private keys. The program openssl generates and converts them. Its library signs, because a process for each signature would take too long."""
import _ssl
import ctypes
import functools
import subprocess

from support.variants.der import NULL, constructed, integer, oid, sequence

# Options of `openssl genpkey` by the kind of key.
KINDS = {
    **{curve: f"-algorithm EC -pkeyopt ec_paramgen_curve:{curve}" for curve in ("P-224", "P-256", "P-384", "P-521", "secp256k1")},
    **{f"RSA-{bits}": f"-algorithm RSA -pkeyopt rsa_keygen_bits:{bits}" for bits in (768, 1024, 2048)},
    "RSA-2048 with the exponent 3": "-algorithm RSA -pkeyopt rsa_keygen_pubexp:3",
    "RSA-2048 with three primes": "-algorithm RSA -pkeyopt rsa_keygen_primes:3",
    "RSA-PSS": "-algorithm RSA-PSS", "Ed25519": "-algorithm ED25519", "Ed448": "-algorithm ED448"}

EDDSA = {"Ed25519": "1.3.101.112", "Ed448": "1.3.101.113"}
ECDSA = {"SHA1": "1.2.840.10045.4.1", **{f"SHA{bits}": f"1.2.840.10045.4.3.{arc}" for bits, arc in ((224, 1), (256, 2), (384, 3), (512, 4))},
         "SHA3-256": "2.16.840.1.101.3.4.3.10"}
PKCS1 = {digest: f"1.2.840.113549.1.1.{arc}" for digest, arc in (("MD5", 4), ("SHA1", 5), ("SHA224", 14), ("SHA256", 11), ("SHA384", 12), ("SHA512", 13))}
DIGESTS = {f"SHA{bits}": f"2.16.840.1.101.3.4.2.{arc}" for bits, arc in ((256, 1), (384, 2), (512, 3))}
PSS, MGF1 = "1.2.840.113549.1.1.10", "1.2.840.113549.1.1.8"

# The libssl and libcrypto of Python's module ssl.
OPENSSL = ctypes.CDLL(getattr(_ssl, "__file__", None))
OPENSSL.d2i_AutoPrivateKey.restype = OPENSSL.d2i_X509.restype = OPENSSL.EVP_MD_CTX_new.restype = ctypes.c_void_p


def openssl(arguments, data=b""):
    return subprocess.run(["openssl", *arguments.split()], input=data, check=True, capture_output=True).stdout


def parse(function, der):
    """Returns the object that a d2i function of OpenSSL creates."""
    handle = function(None, ctypes.byref(ctypes.c_char_p(der)), ctypes.c_long(len(der)))
    assert handle, "OpenSSL cannot parse the variant"
    return ctypes.c_void_p(handle)


class Key:
    """A key pair. `pem` is the private key in PKCS #8, and `public` the SubjectPublicKeyInfo."""

    def __init__(self, kind):
        self.kind, self.pem = kind, openssl("genpkey " + KINDS[kind])
        self.public, self.pkcs8 = self.convert("pkey -pubout -outform DER"), self.convert("pkcs8 -topk8 -nocrypt -outform DER")
        self.handle = parse(OPENSSL.d2i_AutoPrivateKey, self.pkcs8)

    def convert(self, arguments):
        """Returns the output of an openssl command that reads the key."""
        return openssl(arguments, self.pem)

    def algorithm(self, digest="SHA256", salt_bytes=None):
        """Returns the AlgorithmIdentifier of a signature. `salt_bytes` selects RSASSA-PSS."""
        if salt_bytes is not None:
            hashing = sequence(oid(DIGESTS[digest]), NULL)
            return sequence(oid(PSS), sequence(constructed(0, hashing), constructed(1, sequence(oid(MGF1), hashing)), constructed(2, integer(salt_bytes))))
        if self.kind.startswith("RSA"):
            return sequence(oid(PKCS1[digest]), NULL)
        return sequence(oid(EDDSA.get(self.kind) or ECDSA[digest]))

    def sign(self, data, digest="SHA256", salt_bytes=None):
        context, options = ctypes.c_void_p(OPENSSL.EVP_MD_CTX_new()), ctypes.c_void_p()
        signature, size = ctypes.create_string_buffer(1024), ctypes.c_size_t(1024)
        name = None if self.kind in EDDSA else digest.encode()
        assert OPENSSL.EVP_DigestSignInit_ex(context, ctypes.byref(options), name, None, None, self.handle, None) == 1
        if salt_bytes is not None:
            assert OPENSSL.EVP_PKEY_CTX_ctrl_str(options, b"rsa_padding_mode", b"pss") == 1
            assert OPENSSL.EVP_PKEY_CTX_ctrl_str(options, b"rsa_pss_saltlen", str(salt_bytes).encode()) == 1
        assert OPENSSL.EVP_DigestSign(context, signature, ctypes.byref(size), data, ctypes.c_size_t(len(data))) == 1
        OPENSSL.EVP_MD_CTX_free(context)
        return signature.raw[:size.value]


@functools.cache
def shared_key(kind, owner=""):
    """Returns the same key for the same arguments, because generating a key is slow."""
    del owner  # only a part of the cache's key
    return Key(kind)
