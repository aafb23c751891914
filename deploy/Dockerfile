# The image of a node. Run this in the folder above:
#
#   docker build --tag shoal --file deploy/Dockerfile .                      builds Shoal from source
#   docker build --tag shoal --file deploy/Dockerfile --target prebuilt .    takes target/release/shoal
#
# The first needs BuildKit: set DOCKER_BUILDKIT=1 for docker before version 23. A binary that was built on another
# system than Debian 12 needs that system's C library: --build-arg BASE=…

ARG BASE=debian:12-slim

FROM ${BASE} AS node
# Certificates are for requests to other registries.
RUN apt-get update \
    && apt-get install --yes --no-install-recommends ca-certificates \
    && rm -rf /var/lib/apt/lists/* \
    && install --directory --owner=65532 --group=65532 /var/lib/shoal
USER 65532:65532
ENV SHOAL_DATA_DIR=/var/lib/shoal SHOAL_LISTEN=0.0.0.0:5000
VOLUME /var/lib/shoal
# 5000 is for clients, 5001 for other nodes.
EXPOSE 5000/tcp 5001/tcp 5001/udp
ENTRYPOINT ["shoal"]
CMD ["serve"]

FROM node AS prebuilt
COPY target/release/shoal /usr/local/bin/

FROM rust:1.95-bookworm AS build
WORKDIR /shoal
COPY . .
RUN cargo build --release --locked --package node

FROM node
COPY --from=build /shoal/target/release/shoal /usr/local/bin/
