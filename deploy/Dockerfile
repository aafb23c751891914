# The image of a node. Run this in the folder above:
#
#   docker build --tag shoal --file deploy/Dockerfile .                      builds Shoal from source
#   docker build --tag shoal --file deploy/Dockerfile --target prebuilt .    takes target/release/shoal
#
# The first needs BuildKit: set DOCKER_BUILDKIT=1 for docker before version 23. A binary that was built on another
# system than Debian 12 needs that system's C library: --build-arg BASE=…
#
# To stay below 150 MB, the image has the program without symbols (15 MB less), and certificates without OpenSSL.

ARG BASE=docker.io/library/debian:12-slim
# deploy/release builds this stage once and names the result here. Then no command runs on the image's processor, and
# another platform needs no emulator. Debian 12's buildah and docker without BuildKit do not know $BUILDPLATFORM.
ARG TOOLS=tools

FROM ${BASE} AS tools
RUN apt-get update \
    && apt-get install --yes --no-install-recommends binutils ca-certificates \
    && mkdir /empty

FROM ${TOOLS} AS files

FROM ${BASE} AS node
# Certificates are for requests to other registries.
COPY --from=files /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=files /usr/share/doc/ca-certificates/copyright /usr/share/doc/ca-certificates/
COPY --from=files --chown=65532:65532 /empty /var/lib/shoal
USER 65532:65532
ENV SHOAL_DATA_DIR=/var/lib/shoal SHOAL_LISTEN=0.0.0.0:5000
VOLUME /var/lib/shoal
# 5000 is for clients, 5001 for other nodes.
EXPOSE 5000/tcp 5001/tcp 5001/udp
ENTRYPOINT ["shoal"]
CMD ["serve"]

FROM tools AS stripped
COPY target/release/shoal /
RUN strip /shoal

FROM node AS prebuilt
COPY --from=stripped /shoal /usr/local/bin/

# For deploy/release, whose build context is an unpacked archive.
FROM node AS release
COPY shoal /usr/local/bin/
COPY LICENSE THIRD-PARTY-NOTICES /usr/share/doc/shoal/

FROM docker.io/library/rust:1.100-bookworm AS build
RUN apt-get update && apt-get install --yes --no-install-recommends jq
WORKDIR /shoal
COPY . .
RUN deploy/third-party notices >THIRD-PARTY-NOTICES
# For `shoal --version`, since the build context has no .git: --build-arg SHOAL_COMMIT=$(git rev-parse --short=8 HEAD)
ARG SHOAL_COMMIT
RUN cargo build --release --locked --package node && strip target/release/shoal

FROM node
COPY --from=build /shoal/target/release/shoal /usr/local/bin/
COPY --from=build /shoal/LICENSE /shoal/THIRD-PARTY-NOTICES /usr/share/doc/shoal/
