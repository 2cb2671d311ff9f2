/// Self-signed certificates for `CN=a` and `CN=b`, and their keys, which protect nothing.
enum TestPEM {
    static let certificateA = """
        -----BEGIN CERTIFICATE-----
        MIIBbzCCARWgAwIBAgIUcnm+zgQf0l8T0GIID3CK89fAHMYwCgYIKoZIzj0EAwIw
        DDEKMAgGA1UEAwwBYTAgFw0yNjEyMjMwMTE5MDZaGA8yMTI2MTEyOTAxMTkwNlow
        DDEKMAgGA1UEAwwBYTBZMBMGByqGSM49AgEGCCqGSM49AwEHA0IABL+FeaiyOA3B
        qed5iqPgAK7Bqz7tCykk+Kk+FLfRIQiGQzjWRrjSIWED/EkPU3LoD7HO5TJdRwOe
        1K9Nl5uuUYujUzBRMB0GA1UdDgQWBBRFYdvc7dx+j6SWzyew/RFtBcKMFDAfBgNV
        HSMEGDAWgBRFYdvc7dx+j6SWzyew/RFtBcKMFDAPBgNVHRMBAf8EBTADAQH/MAoG
        CCqGSM49BAMCA0gAMEUCIQC1uWplCaswRWLbM1bmpMW/zsfGoFtN6MIS95mesiRQ
        CwIgL6sMn1n2ZM5W3i7C0JyQUVNjuR3zRHYAYhLFkGET0kM=
        -----END CERTIFICATE-----

        """
    static let keyA = """
        -----BEGIN PRIVATE KEY-----
        MIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBG0wawIBAQQgExC3u8T9B+uU7YHS
        8ZAtCRW+rj9PY9KgEAVOlHIPUuGhRANCAAS/hXmosjgNwanneYqj4ACuwas+7Qsp
        JPipPhS30SEIhkM41ka40iFhA/xJD1Ny6A+xzuUyXUcDntSvTZebrlGL
        -----END PRIVATE KEY-----

        """
    static let certificateB = """
        -----BEGIN CERTIFICATE-----
        MIIBbzCCARWgAwIBAgIUd33QoVJ2l+VSUMdkGxRJf9RghewwCgYIKoZIzj0EAwIw
        DDEKMAgGA1UEAwwBYjAgFw0yNjEyMjMwMTE5MDZaGA8yMTI2MTEyOTAxMTkwNlow
        DDEKMAgGA1UEAwwBYjBZMBMGByqGSM49AgEGCCqGSM49AwEHA0IABM98vIULpL61
        sQsciKbmRxbfwt+lpOUQ3jvYUevSxzsG+4zUDWwfQaH9vPa3GVllBX0MCHO69XVE
        jq47F+jnM+yjUzBRMB0GA1UdDgQWBBRd+MeCIJnwmu5B2BLYQqKsNVDJxDAfBgNV
        HSMEGDAWgBRd+MeCIJnwmu5B2BLYQqKsNVDJxDAPBgNVHRMBAf8EBTADAQH/MAoG
        CCqGSM49BAMCA0gAMEUCIQDpjsaHKJGHzO70JzSUZiaunvXfh6EB6xMTkDN/QU0Y
        zgIgF+0NvdJITAnWP+d2pDvr0Yg66SGrOZKcmvF7/ixLYGI=
        -----END CERTIFICATE-----

        """
    static let keyB = """
        -----BEGIN PRIVATE KEY-----
        MIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBG0wawIBAQQglrHDk/Ye/ytixk6p
        diE+qHVzB26atc/dXMI1jorQWAyhRANCAATPfLyFC6S+tbELHIim5kcW38LfpaTl
        EN472FHr0sc7BvuM1A1sH0Gh/bz2txlZZQV9DAhzuvV1RI6uOxfo5zPs
        -----END PRIVATE KEY-----

        """
    static let encryptedKeyA = """
        -----BEGIN EC PRIVATE KEY-----
        Proc-Type: 4,ENCRYPTED
        DEK-Info: AES-128-CBC,7FA5EEC2CECBE87002D75E3934E6DA79

        hgZ5hjd4Wnw6MAAsa4a+qmvY3Ww0xicH55bjX/Swh2nRdT/EUyt7QI7lhwSq3hKi
        ZNQKnb0XrLW4cRroYbPUtLE4dV49NognJOz4aVkM+GfcCPCmz7N6pVzMkBs/VSXm
        mdkbC3sn6wtPkfXVDM0w30uwvP1f98OclfsCat7wpqI=
        -----END EC PRIVATE KEY-----

        """
}
