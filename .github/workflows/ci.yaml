# Tests each change, and publishes the files of a release for a tag such as v0.1.0.
name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:

permissions:
  contents: read

env:
  RUST_VERSION: "1.100"

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      # Debian 12.
      image: python:3.15-bookworm
      # The tests mount loop devices, make network namespaces, and start docker. `--init` reaps their daemons.
      options: --privileged --init --volume /dev:/dev
    steps:
      - name: Install the compilers
        run: |
          apt-get update
          apt-get install --yes --no-install-recommends build-essential bzip2 ca-certificates curl git zstd
          curl --fail --silent --show-error https://sh.rustup.rs | sh -s -- -y --default-toolchain "$RUST_VERSION"
          echo "$HOME/.cargo/bin" >>"$GITHUB_PATH"
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v4
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: .ci/run
      - uses: actions/upload-artifact@v4
        if: failure() || cancelled()
        with:
          name: test-logs
          path: target/test-logs

  build-release:
    if: github.ref_type == 'tag'
    needs: test
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container:
      image: debian:12
      # buildah runs commands in the image's base.
      options: --privileged
    steps:
      - name: Install the compilers
        run: |
          apt-get update
          apt-get install --yes build-essential buildah bzip2 ca-certificates curl gcc-aarch64-linux-gnu git jq \
            libc6-dev-arm64-cross
          curl --fail --silent --show-error https://sh.rustup.rs |
            sh -s -- -y --default-toolchain "$RUST_VERSION" --target aarch64-unknown-linux-gnu
          echo "$HOME/.cargo/bin" >>"$GITHUB_PATH"
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v4
      - name: Check that the tag is the version in Cargo.toml
        run: grep --fixed-strings --line-regexp "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: tests/install deploy helm
      - run: deploy/release
      - uses: actions/upload-artifact@v4
        with:
          name: dist
          path: target/dist

  publish-release:
    needs: build-release
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: dist
          path: dist
      - run: gh release create "$GITHUB_REF_NAME" dist/* --verify-tag --notes "CHANGELOG.md has the upgrade steps."
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
