# To build, run in the repository's root: docker build -f deploy/Dockerfile -t martlet .
FROM swift:6.3-bookworm AS build
RUN apt-get update && apt-get install -y --no-install-recommends make
WORKDIR /martlet
COPY . .
RUN make release \
    && install -D -s -t /out/usr/local/bin .build/release/martlet .build/release/martletutl \
    && ln -s martlet /out/usr/local/bin/etcd \
    && ln -s martletutl /out/usr/local/bin/etcdutl

# etcd-client contains etcdctl, which operators run in the container. openssl creates the certificates of compose.yaml.
FROM debian:bookworm-slim
RUN apt-get update \
    && apt-get install -y --no-install-recommends ca-certificates etcd-client libjemalloc2 libnghttp2-14 libprotobuf-c1 libssl3 libstdc++6 openssl zlib1g \
    && rm -rf /var/lib/apt/lists/* /var/cache/apt/* /var/log/apt /var/log/dpkg.log \
    && useradd --uid 65532 --home-dir /var/lib/martlet --no-create-home --shell /usr/sbin/nologin martlet \
    && install -d -o martlet -g martlet -m 0700 /var/lib/martlet
COPY --from=build /out/ /

USER 65532:65532
WORKDIR /var/lib/martlet
VOLUME /var/lib/martlet
EXPOSE 2379 2380
STOPSIGNAL SIGTERM

# /livez reports whether the member itself works. /readyz would fail without a quorum, and the member would be restarted in vain.
HEALTHCHECK --interval=10s --timeout=3s --start-period=30s --retries=3 \
    CMD ["bash", "-c", "exec 3<>/dev/tcp/127.0.0.1/2379 && printf 'GET /livez HTTP/1.1\\r\\nHost:localhost\\r\\nConnection:close\\r\\n\\r\\n' >&3 && head -n 1 <&3 | grep -q ' 200 '"]

# No ENTRYPOINT, as in etcd's image. Both `docker run martlet` and `docker run martlet etcd --name m1 ...` work.
CMD ["etcd", "--data-dir", "/var/lib/martlet", "--listen-client-urls", "http://0.0.0.0:2379", "--advertise-client-urls", "http://localhost:2379"]
