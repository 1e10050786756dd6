# Builds the gateway image, which contains `gatewayd`, the `gateway` CLI and the sample configuration files. To build
# the marketplace image instead, pass `--target marketplace`. See docs/operations/docker.md.

# Where the programs come from: "sources" compiles them, and "package" takes them from the output of `make dist`.
ARG PROGRAMS=sources

FROM rust:1.95-bookworm AS sources
WORKDIR /src
COPY . .
# The commit for `--version`. By default, it is read from `.git`, which works for a clone but not for a Git worktree.
ARG GATEWAY_COMMIT=""
RUN rustup component add llvm-tools \
    && RUSTFLAGS="$(deploy/package/profile.sh)" cargo build --profile dist --target "$(rustc --print host-tuple)" --locked --package tokligence-node --package tokligence-cli \
    && mkdir -p /programs/bin && cp target/*/dist/gatewayd target/*/dist/gateway /programs/bin

FROM debian:bookworm-slim AS package
ADD target/packages/*.tar.gz /

FROM ${PROGRAMS} AS programs

# The marketplace service. See docs/routing/marketplace.md.
FROM sources AS marketplace-sources
RUN RUSTFLAGS="$(deploy/package/profile.sh)" cargo build --profile dist --target "$(rustc --print host-tuple)" --locked \
    --package tokligence-marketplace && mkdir -p /programs/bin && cp target/*/dist/tokligence-marketplace /programs/bin

FROM package AS marketplace-package

FROM marketplace-${PROGRAMS} AS marketplace-programs

FROM debian:bookworm-slim AS marketplace
RUN apt-get update && apt-get install --yes --no-install-recommends ca-certificates && rm -rf /var/lib/apt/lists/* \
    && useradd --system --uid 10001 marketplace
COPY --from=marketplace-programs /*/bin/tokligence-marketplace /usr/local/bin/
USER marketplace
EXPOSE 8090
ENTRYPOINT ["tokligence-marketplace"]
CMD ["serve"]

# The gateway image. It is the default target because it is the last stage.
FROM debian:bookworm-slim
# docker-compose.yml uses openssl to create the node certificates. The gateway itself does not need it.
RUN apt-get update \
    && apt-get install --yes --no-install-recommends ca-certificates openssl \
    && rm -rf /var/lib/apt/lists/*
COPY --from=programs /*/bin/gatewayd /*/bin/gateway /usr/local/bin/
WORKDIR /gateway
COPY config config
# A new named volume inherits the owner of the directory at which it is mounted.
RUN useradd --system --uid 10001 gateway && mkdir -p data/cluster /certificates \
    && chown gateway data data/cluster /certificates
USER gateway
EXPOSE 8081 7081
STOPSIGNAL SIGTERM
# `gatewayd dev --container` requires this variable. Podman sets it automatically, but Docker does not.
ENV container=oci
# The port that the health check calls. Change it if the node listens on another port.
ENV HEALTH_PORT=8081
HEALTHCHECK --interval=5s --start-period=60s \
    CMD bash -c "exec 3<>/dev/tcp/127.0.0.1/$HEALTH_PORT; printf 'GET /health/ready HTTP/1.0\r\n\r\n' >&3; head -n 1 <&3 | grep -q ' 200 '"
ENTRYPOINT ["gatewayd"]
CMD ["serve", "--config", "config/cluster/n1.toml"]
