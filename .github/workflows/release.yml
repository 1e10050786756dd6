# Pushing a tag such as v0.3.0 tests, builds and publishes a release. See docs/internals/releasing.md.
# The jobs that compile code have read-only tokens. The jobs that sign and publish do not run the compiled code.
name: release

on:
  push:
    tags: ["v*"]

permissions: {}

concurrency:
  group: release-${{ github.ref }}

jobs:
  test:
    uses: ./.github/workflows/ci.yml
    permissions:
      contents: read

  notes:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    permissions:
      contents: read
    outputs:
      version: ${{ steps.notes.outputs.version }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - name: Check that the tag matches Cargo.toml and has release notes
        id: notes
        run: |
          sh deploy/release/notes.sh "$GITHUB_REF_NAME" > notes.md
          echo "version=${GITHUB_REF_NAME#v}" >> "$GITHUB_OUTPUT"
      - uses: actions/upload-artifact@043fb46d1a93c77aae656e7c1c64a875d1fc6a0a # v7.0.1
        with:
          name: notes
          path: notes.md
          if-no-files-found: error

  build:
    needs: [test, notes]
    strategy:
      matrix:
        include:
          - { platform: x86_64-linux, runner: ubuntu-24.04, image: amd64 }
          - { platform: aarch64-linux, runner: ubuntu-24.04-arm, image: arm64 }
          - { platform: arm64-macos, runner: macos-15 }
          - { platform: x86_64-macos, runner: macos-15-intel }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 240
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - name: Install Rust
        run: rustup update --no-self-update stable && rustup default stable && rustup component add llvm-tools
      - name: Install debootstrap
        if: runner.os == 'Linux'
        run: sudo apt-get update -q && sudo apt-get install -q -y debootstrap debian-archive-keyring
      - name: Build the packages
        run: make dist
      - name: Run the install check on the runner
        run: make dist-check ARGS="--only host --commit $(git rev-parse HEAD)"
      - name: Run the install check on Debian 11
        if: runner.os == 'Linux'
        env:
          MIRROR: ${{ vars.DEBIAN_MIRROR }}
        run: sudo make dist-check ARGS="--only debian --commit $(git rev-parse HEAD) ${MIRROR:+--mirror $MIRROR}"
      - uses: actions/upload-artifact@043fb46d1a93c77aae656e7c1c64a875d1fc6a0a # v7.0.1
        with:
          name: packages-${{ matrix.platform }}
          path: target/packages
          if-no-files-found: error
          compression-level: 0
      - name: Build and test the images
        if: matrix.image
        env:
          ARCHITECTURE: ${{ matrix.image }}
          VERSION: ${{ needs.notes.outputs.version }}
        run: |
          make image
          mkdir target/images
          for name in gateway marketplace; do
            docker save --output "target/images/$name-$ARCHITECTURE.tar" "tokligence/$name:$VERSION"
          done
      - uses: actions/upload-artifact@043fb46d1a93c77aae656e7c1c64a875d1fc6a0a # v7.0.1
        if: matrix.image
        with:
          name: images-${{ matrix.image }}
          path: target/images
          if-no-files-found: error

  attest:
    needs: [notes, build]
    strategy:
      matrix:
        platform: [x86_64-linux, aarch64-linux, arm64-macos, x86_64-macos]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      id-token: write # Gets the signing certificate.
      attestations: write # Stores the attestations.
    env:
      SUFFIX: ${{ needs.notes.outputs.version }}-${{ matrix.platform }}
    steps:
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          name: packages-${{ matrix.platform }}
      - name: Verify the checksums
        run: |
          sha256sum --check SHA256SUMS
          grep -v -e marketplace -e '\.cdx\.json$' SHA256SUMS > gateway.sha256
      - name: Attest the provenance of all files
        uses: actions/attest@1e69f48acb82d1966a394da916b4c1698aa569d6 # v4.2.2
        with:
          subject-checksums: SHA256SUMS
      - name: Attest the gateway's SBOM
        uses: actions/attest@1e69f48acb82d1966a394da916b4c1698aa569d6 # v4.2.2
        with:
          subject-checksums: gateway.sha256
          sbom-path: tokligence-gateway-${{ env.SUFFIX }}.cdx.json
      - name: Attest the marketplace's SBOM
        if: endsWith(matrix.platform, '-linux')
        uses: actions/attest@1e69f48acb82d1966a394da916b4c1698aa569d6 # v4.2.2
        with:
          subject-path: tokligence-marketplace-${{ env.SUFFIX }}.tar.gz
          sbom-path: tokligence-marketplace-${{ env.SUFFIX }}.cdx.json

  images:
    needs: [notes, attest]
    strategy:
      fail-fast: false
      matrix:
        name: [gateway, marketplace]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: read
      packages: write # Pushes to ghcr.io.
      id-token: write # Gets the signing certificate.
      attestations: write # Stores the attestations.
    env:
      REGISTRY: ${{ vars.REGISTRY || 'ghcr.io' }}
      NAME: ${{ matrix.name }}
      VERSION: ${{ needs.notes.outputs.version }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          pattern: "{images-*,packages-*-linux}"
          path: artifacts
          merge-multiple: true
      - name: Push the image
        id: push
        env:
          USER_NAME: ${{ vars.REGISTRY_USER || github.repository_owner }}
          # The GitHub token is never sent to another registry.
          PASSWORD: ${{ env.REGISTRY == 'ghcr.io' && github.token || secrets.REGISTRY_PASSWORD }}
        run: |
          printf %s "$PASSWORD" | docker login "$REGISTRY" --username "$USER_NAME" --password-stdin
          sh deploy/release/push.sh artifacts "$NAME" "$VERSION" "$REGISTRY/$GITHUB_REPOSITORY_OWNER" \
            >> "$GITHUB_OUTPUT"
      - name: Attest the image's provenance
        uses: actions/attest@1e69f48acb82d1966a394da916b4c1698aa569d6 # v4.2.2
        with:
          subject-name: ${{ steps.push.outputs.image }}
          subject-digest: ${{ steps.push.outputs.digest }}
          push-to-registry: true
          create-storage-record: false
      - name: Attest the SBOM of the amd64 image
        uses: actions/attest@1e69f48acb82d1966a394da916b4c1698aa569d6 # v4.2.2
        with:
          subject-name: ${{ steps.push.outputs.image }}
          subject-digest: ${{ steps.push.outputs.amd64 }}
          sbom-path: artifacts/tokligence-${{ env.NAME }}-${{ env.VERSION }}-x86_64-linux.cdx.json
          push-to-registry: true
          create-storage-record: false
      - name: Attest the SBOM of the arm64 image
        uses: actions/attest@1e69f48acb82d1966a394da916b4c1698aa569d6 # v4.2.2
        with:
          subject-name: ${{ steps.push.outputs.image }}
          subject-digest: ${{ steps.push.outputs.arm64 }}
          sbom-path: artifacts/tokligence-${{ env.NAME }}-${{ env.VERSION }}-aarch64-linux.cdx.json
          push-to-registry: true
          create-storage-record: false

  github-release:
    needs: images
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write # Creates the release.
    steps:
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          pattern: "{notes,packages-*}"
      - name: Create the release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
          PRERELEASE: ${{ contains(github.ref_name, '-') }}
        run: |
          mkdir release
          mv packages-*/tokligence* release
          sort --key 2 packages-*/SHA256SUMS > release/SHA256SUMS
          (cd release && sha256sum --check SHA256SUMS)
          gh release create "$GITHUB_REF_NAME" --verify-tag --title "$GITHUB_REF_NAME" --notes-file notes/notes.md \
            --prerelease="$PRERELEASE" release/*

  # This job runs last, because a version on PyPI cannot be replaced.
  pypi:
    needs: github-release
    if: vars.PUBLISH_TO_PYPI == 'true'
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    environment:
      name: pypi
      url: https://pypi.org/p/tokligence-gateway
    permissions:
      id-token: write # Authenticates as PyPI's trusted publisher.
    steps:
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          pattern: packages-*
      - name: Collect the wheels
        run: mkdir dist && mv packages-*/*.whl dist
      - uses: pypa/gh-action-pypi-publish@release/v1
