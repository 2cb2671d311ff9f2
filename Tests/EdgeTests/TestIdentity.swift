/// Self-signed certificates with their keys, which protect nothing. Each is its own authority.
enum TestIdentity {
    /// `CN=a`, valid for `127.0.0.1`.
    static let a = """
        -----BEGIN CERTIFICATE-----
        MIIBgTCCASagAwIBAgIUYtCf5deNFpE8fhNL9wY9h3yARLgwCgYIKoZIzj0EAwIw
        DDEKMAgGA1UEAwwBYTAgFw0yNjEyMjYyMzM4NDRaGA8yMTI2MTIwMjIzMzg0NFow
        DDEKMAgGA1UEAwwBYTBZMBMGByqGSM49AgEGCCqGSM49AwEHA0IABMWTlxhKf9LH
        +JK4s+fQUG8OFlNJG2ump6C0VN55k+jDlGR7E15qWGD+AAJr0EM5sgr106E4t3Fy
        gvege6bGOc2jZDBiMB0GA1UdDgQWBBSvVSBPlgtJJHiT/M6e2xRgTJvguDAfBgNV
        HSMEGDAWgBSvVSBPlgtJJHiT/M6e2xRgTJvguDAPBgNVHRMBAf8EBTADAQH/MA8G
        A1UdEQQIMAaHBH8AAAEwCgYIKoZIzj0EAwIDSQAwRgIhAKc/UbF0jN/rjn2EPq5U
        YBxdNIOM94yXmcuHXWZUsIiOAiEAy4bQxFdQX6/NjG/F1jgP2RvqvSpQfPjD/PYb
        Y6vbrZs=
        -----END CERTIFICATE-----
        -----BEGIN PRIVATE KEY-----
        MIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBG0wawIBAQQgea3W8tWmHo1i8Vd7
        ScBpnvDE+QG2H4HImIR5GTyDRoShRANCAATFk5cYSn/Sx/iSuLPn0FBvDhZTSRtr
        pqegtFTeeZPow5RkexNealhg/gACa9BDObIK9dOhOLdxcoL3oHumxjnN
        -----END PRIVATE KEY-----

        """
    /// `CN=b`, valid for `*.other.invalid`.
    static let b = """
        -----BEGIN CERTIFICATE-----
        MIIBijCCATGgAwIBAgIUCciBtChqiMSM+9lQWixZnTvvQ60wCgYIKoZIzj0EAwIw
        DDEKMAgGA1UEAwwBYjAgFw0yNjEyMjYyMzM4NDRaGA8yMTI2MTIwMjIzMzg0NFow
        DDEKMAgGA1UEAwwBYjBZMBMGByqGSM49AgEGCCqGSM49AwEHA0IABKwMK8WyCXV2
        31S+wmoMRDPSrUtukXGm0/9khy7QHFJC8WHb4JhnAn6G3+n0pGqVVHf1mX1JZmz5
        dxi+Owy0c1mjbzBtMB0GA1UdDgQWBBTVb2IRBbcGR7XKQZR0tvA3sVCW0DAfBgNV
        HSMEGDAWgBTVb2IRBbcGR7XKQZR0tvA3sVCW0DAPBgNVHRMBAf8EBTADAQH/MBoG
        A1UdEQQTMBGCDyoub3RoZXIuaW52YWxpZDAKBggqhkjOPQQDAgNHADBEAiAtJoEX
        bT+jSJzbAyZQKnbJp7dJwDzSj+T6rlAiViaviAIgchiYl66uC2VfUA8iGjaHoLtm
        XxbQ9JLXJFYSurTqovk=
        -----END CERTIFICATE-----
        -----BEGIN PRIVATE KEY-----
        MIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBG0wawIBAQQgl45XVKVtq9yQzT3d
        NT3xYvqIkcJ4oqxIogegyLnZQGqhRANCAASsDCvFsgl1dt9UvsJqDEQz0q1LbpFx
        ptP/ZIcu0BxSQvFh2+CYZwJ+ht/p9KRqlVR39Zl9SWZs+XcYvjsMtHNZ
        -----END PRIVATE KEY-----

        """
    /// `CN=c`, valid for `localhost`.
    static let c = """
        -----BEGIN CERTIFICATE-----
        MIIBhDCCASugAwIBAgIUdwvHsEH+AGdWi1PdBqP1l6HKIIUwCgYIKoZIzj0EAwIw
        DDEKMAgGA1UEAwwBYzAgFw0yNjEyMjYyMzM4NDRaGA8yMTI2MTIwMjIzMzg0NFow
        DDEKMAgGA1UEAwwBYzBZMBMGByqGSM49AgEGCCqGSM49AwEHA0IABN+4s3BE0sYf
        fJqy1p+Db7fc8DkCbu5awFSnc9wffToHJk+D9kxmy0VSlyQR0uMh6Rwp+OngcqOj
        W7yvrRkXY+ijaTBnMB0GA1UdDgQWBBScD2gGsvrD5FrnhC2RFBaSGLMkBjAfBgNV
        HSMEGDAWgBScD2gGsvrD5FrnhC2RFBaSGLMkBjAPBgNVHRMBAf8EBTADAQH/MBQG
        A1UdEQQNMAuCCWxvY2FsaG9zdDAKBggqhkjOPQQDAgNHADBEAiBI6LNu2wjKf97k
        paUvrxZxSZGeYMMb4GaDxZ9pI1084AIgQKhnzJaPp8M5/oLb+nOKWB4upUyT/x0E
        zv8lBrM2p84=
        -----END CERTIFICATE-----
        -----BEGIN PRIVATE KEY-----
        MIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBG0wawIBAQQgVJRFXFmF6Khqi/d5
        wGNDltm5FONx3siL6AXfJUWUZTChRANCAATfuLNwRNLGH3yastafg2+33PA5Am7u
        WsBUp3PcH306ByZPg/ZMZstFUpckEdLjIekcKfjp4HKjo1u8r60ZF2Po
        -----END PRIVATE KEY-----

        """
}
