# Pushing the tag vVERSION makes a release of this repository, with images and a chart in its part of ghcr.io.
name: Release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

defaults:
  run:
    shell: bash # with pipefail

jobs:
  test:
    uses: ./.github/workflows/ci.yaml

  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container: debian:12 # for the compiler; the libraries are Debian 13's
    outputs:
      sha256: ${{ steps.digest.outputs.sha256 }}
    steps:
      - name: Install git, without which the checkout has no history
        run: apt-get update && apt-get install --yes --no-install-recommends ca-certificates git
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
      - name: Trust the checkout, which belongs to another user
        run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - run: ./dev release --tag="$GITHUB_REF_NAME"
      # The tests run code from several registries, which could replace an artifact of this run, but not the output of another job.
      - name: Compute one digest of all files and their names
        id: digest
        run: |
          digest=$(sha256sum build/dist/* | LC_ALL=C sort | sha256sum)
          echo "sha256=${digest%% *}" >>"$GITHUB_OUTPUT"
      - uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        with:
          name: dist
          path: build/dist/
          if-no-files-found: error
      - name: Keep the libraries, with which the build can be reproduced
        uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        with:
          name: downloads
          path: build/static/downloads/
      - name: Replay the fuzzers' corpora under clang's UBSan, which finds more than gcc's
        run: ./dev fuzz --seconds=2

  # Only this job may write, and it compiles nothing.
  publish:
    needs: [test, build]
    environment: release # docs/contributing/releases.md says how to protect it
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      attestations: write
      contents: write
      id-token: write # to sign the provenance
      packages: write
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
      - uses: actions/download-artifact@634f93cb2916e3fdff6788551b99b062d0335ce0 # v5.0.0
        with:
          name: dist
          path: build/dist
      - name: Check that these are exactly the files that were built
        id: verify
        run: |
          digest=$(sha256sum build/dist/* | LC_ALL=C sort | sha256sum)
          [ "${digest%% *}" = "$BUILT" ] || { echo "::error::The artifact dist was changed after the build." && exit 1; }
        env:
          BUILT: ${{ needs.build.outputs.sha256 }}
      - name: Log in to the registry
        run: docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
        env:
          TOKEN: ${{ github.token }}
      - run: ./dev publish "ghcr.io/$GITHUB_REPOSITORY" "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY"
      - name: Sign the provenance of the files
        uses: actions/attest-build-provenance@977bb373ede98d70efdf65b84cb5f73e068dcc2a # v3.0.0
        with:
          subject-checksums: build/published/SHA256SUMS
      - name: Sign the provenance of the images and the chart
        uses: actions/attest-build-provenance@977bb373ede98d70efdf65b84cb5f73e068dcc2a # v3.0.0
        with:
          subject-checksums: build/published/DIGESTS
      - name: Create the release
        run: gh release create "$GITHUB_REF_NAME" --verify-tag --title "Coracle ${GITHUB_REF_NAME#v}" --notes-file build/published/NOTES.md build/published/*
        env:
          GH_TOKEN: ${{ github.token }}
