internal import Certificates
internal import Environment
internal import Glibc
internal import Platform
internal import Primitives

private let folder = "/dev/shm/martlet-fuzz-\(getpid())"
private let input = folder + "/input"

/// The files of a valid server. The first certificate is its own authority.
let validCertificateFiles: CertificateFiles = {
    var files = CertificateFiles()
    files.certificate = folder + "/certificate"
    files.key = folder + "/key"
    files.authorities = files.certificate
    files.allowedCommonNames = ["a"]
    atexit { try? RealDisk().removeTree(folder) }
    do {
        let certificate = SelfSignedCertificate(hosts: ["localhost"], validityYears: 1)
        _ = try certificate.create(files.certificate, files.key, on: RealDisk())
    } catch {
        unreachable("the files of a certificate cannot be created: \(error)")
    }
    return files
}()

private let valid: Certificates? = try? Certificates(validCertificateFiles)

/// Reads the input as a file of the operator or as a certificate from any client. The first byte selects the kind of data.
func fuzzCertificates(_ data: Bytes) {
    guard data.count > 0, let valid else { return }
    let bytes = Bytes(data[1...])
    var files = validCertificateFiles
    switch data[0] & 3 {
    case 0:
        (files.certificate, files.key) = (input, input)
        read(files, bytes)
    case 1:
        (files.certificate, files.key) = ("", "")
        files.revocations = input
        read(files, bytes)
    case 2:
        _ = valid.rejection(ofClient: [bytes, bytes])
        _ = valid.rejection(ofServer: [bytes], host: "a")
    default: _ = valid.rejection(ofVerifiedClient: bytes)
    }
}

/// Reads the files with the bytes as the contents of one of them. All errors are valid results.
private func read(_ files: CertificateFiles, _ bytes: Bytes) {
    guard let file = try? RealDisk().open(input, .create) else { unreachable("the file cannot be created") }
    defer { file.close() }
    guard (try? file.truncate(byteCount: 0)) != nil, (try? file.write(bytes, at: 0)) != nil else { return }
    _ = try? Certificates(files)
}
