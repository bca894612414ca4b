name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call: # by release.yaml

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ github.ref_type == 'tag' && 180 || 75 }} # a new container first installs all packages, and compiles etcd
    container:
      image: debian:12
      # The tests create network namespaces, mount FUSE file systems, and boot systemd. An init process reaps the nodes that detach.
      options: --privileged --init
    steps:
      - name: Install git, without which the checkout has no history
        run: apt-get update && apt-get install --yes --no-install-recommends ca-certificates git
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          fetch-depth: 0 # for the tests that use earlier commits
          persist-credentials: false
      - name: Trust the checkout, which belongs to another user
        run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/run
      - name: Before a release, also run the slower tests
        if: github.ref_type == 'tag'
        run: ./dev test --nightly
      - uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        if: failure()
        with:
          name: logs
          path: |
            build/*.log
            build/*/meson-logs/
            build/chaos-failures/
            build/test-times.txt
          retention-days: 14
