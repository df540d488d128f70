# SPDX-License-Identifier: Apache-2.0
# docker build -t thebes . && docker run -d --name thebes -p 127.0.0.1:4222:4222 -p 127.0.0.1:9000:9000 -v thebes:/data thebes
# The password of the user admin: docker exec thebes cat /data/admin-password
# With your own configuration: docker run … -v ./thebes.conf:/etc/thebes.conf thebes -c /etc/thebes.conf (set store_dir "/data", and http_port 8222
# for the health check).

FROM debian:12-slim AS build
RUN apt-get update && apt-get install -y --no-install-recommends \
    libc6-dev binutils ninja-build pkg-config ca-certificates \
    libuv1-dev libssl-dev libraft-dev liblmdb-dev libjansson-dev node-llhttp liblz4-dev libzstd-dev zlib1g-dev libpcre2-dev libxxhash-dev libcrypt-dev libsodium-dev libyaml-dev libcmocka-dev \
    librdkafka-dev libpq-dev librabbitmq-dev tzdata \
 && rm -rf /var/lib/apt/lists/*
COPY --from=mambaorg/micromamba:2 /bin/micromamba /usr/local/bin/
COPY scripts /src/scripts
RUN /src/scripts/install-toolchain gcc cmake
COPY . /src
WORKDIR /src
RUN cmake --preset package && cmake --build --preset package && strip --strip-unneeded build/package/thebes

# For Linux systems without Docker: docker build --target tarball --output . .
FROM build AS pack
RUN cpack -G TGZ --config build/package/CPackConfig.cmake
FROM scratch AS tarball
COPY --from=pack /src/build/package/thebes-*.tar.gz /

# scripts/release builds this stage too, without Docker (packaging/release/image.py).
FROM debian:12-slim
# For functions: docker build --build-arg RUNTIMES="python3 nodejs" -t thebes .
ARG RUNTIMES=""
RUN apt-get update && apt-get install -y --no-install-recommends \
    libuv1 libssl3 liblmdb0 libjansson4 liblz4-1 libzstd1 zlib1g libpcre2-8-0 libcrypt1 libsodium23 libyaml-0-2 ca-certificates openssl tzdata $RUNTIMES \
    librdkafka1 libpq5 librabbitmq4 \
 && rm -rf /var/lib/apt/lists/* \
 && groupadd --gid 10001 thebes \
 && useradd --uid 10001 --gid thebes --no-create-home --home-dir /data --shell /usr/sbin/nologin thebes \
 && install -d -o thebes -g thebes -m 0700 /data
COPY packaging/debian/copyright /usr/share/doc/thebes/copyright
COPY --from=build /src/build/package/thebes /usr/bin/thebes
USER 10001:10001
# Without store_dir the store is a folder of the working directory, as after `docker run thebes -js`.
WORKDIR /data
VOLUME /data
# Without a configuration file the server requires a login (docs/operate/compose.md), which it saves under HOME for the command line.
ENV THEBES_LOGIN=auto HOME=/data
EXPOSE 4222 8222 9000
# Checks that clients can connect, without credentials: requests the monitoring page with bash only.
HEALTHCHECK --interval=10s --timeout=3s --start-period=30s \
    CMD ["bash", "-c", "exec 3<>/dev/tcp/127.0.0.1/8222 && printf 'GET /healthz?js-enabled-only=true HTTP/1.1\\r\\nHost: x\\r\\nConnection: close\\r\\n\\r\\n' >&3 && read -r line <&3 && [[ $line == *' 200 '* ]]"]
STOPSIGNAL SIGTERM
ENTRYPOINT ["thebes", "server"]
# --web_allow_anonymous has an effect only with THEBES_LOGIN=anonymous.
CMD ["-a", "0.0.0.0", "-p", "4222", "-m", "8222", "-js", "-sd", "/data", "--web", "0.0.0.0:9000", "--web_allow_anonymous"]
