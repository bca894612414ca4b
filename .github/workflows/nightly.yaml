# Searches for bugs each night, and runs the tests that are too slow for CI. The log of a failed search ends with the commands that replay its failures.
name: Nightly

on:
  schedule:
    - cron: "23 1 * * 1-6"
    - cron: "23 1 * * 0" # on Sundays, the job `weekly` runs too
  workflow_dispatch:

permissions:
  contents: read

concurrency: nightly # each run continues with the corpus of the last one

jobs:
  soak:
    strategy:
      fail-fast: false
      matrix:
        part: [sim, fuzz, chaos, apps]
    runs-on: ubuntu-24.04
    container:
      image: debian:12
      options: --privileged --init # as in ci.yaml
    steps:
      - name: Install git, without which the checkout has no history
        run: apt-get update && apt-get install --yes --no-install-recommends ca-certificates git
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
      - name: Trust the checkout, which belongs to another user
        run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
        if: matrix.part == 'apps'
        with:
          init-shell: none
      - name: Install zstd now, since a cache is found only with the compression that saved it
        if: matrix.part == 'fuzz'
        run: apt-get install --yes --no-install-recommends zstd
      - uses: actions/cache/restore@5a3ec84eff668545956fd18022155c47e93e2684 # v4.2.3
        if: matrix.part == 'fuzz'
        with:
          path: build/fuzz/corpus
          key: corpus-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: corpus-
      - run: ./dev soak --minutes=120 ${{ matrix.part }}
        timeout-minutes: 240 # of the step, so that the logs of a hang are uploaded
      - name: Keep the corpus, also after a failure
        uses: actions/cache/save@5a3ec84eff668545956fd18022155c47e93e2684 # v4.2.3
        if: always() && matrix.part == 'fuzz'
        with:
          path: build/fuzz/corpus
          key: corpus-${{ github.run_id }}-${{ github.run_attempt }}
      - name: Upload the failures, to be unpacked into build/
        uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        if: failure()
        with:
          name: failures-${{ matrix.part }}
          path: |
            build/*.log
            build/*/meson-logs/
            build/chaos-failures/
            build/fuzz/test/fuzz/*-*-*
            build/soak/
          retention-days: 30

  suites:
    strategy:
      fail-fast: false
      matrix:
        tests: [--nightly, --long unit/, --tsan, etcd/robustness, kubernetes/integration, kubernetes/storage, kubernetes/etcd_archive, kubernetes/undo, machines/]
    runs-on: ubuntu-24.04
    container:
      image: debian:12
      options: --privileged --init --shm-size=4g # this also provides /dev/kvm; some tests keep their data in /dev/shm
    steps:
      - name: Install git, without which the checkout has no history
        run: apt-get update && apt-get install --yes --no-install-recommends ca-certificates git
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
      - name: Trust the checkout, which belongs to another user
        run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - run: ./dev test ${{ matrix.tests }}
        timeout-minutes: 240

  weekly:
    if: github.event.schedule != '23 1 * * 1-6'
    strategy:
      fail-fast: false
      matrix:
        command: [test --valgrind, analyze]
    runs-on: ubuntu-24.04
    container:
      image: debian:12
      options: --privileged --init
    steps:
      - name: Install git, without which the checkout has no history
        run: apt-get update && apt-get install --yes --no-install-recommends ca-certificates git
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
      - name: Trust the checkout, which belongs to another user
        run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - run: ./dev ${{ matrix.command }}
        timeout-minutes: 240

  # The static binaries contain their libraries, so a fix in one of these reaches users only with a new release.
  security-updates:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    container: debian:12
    steps:
      - run: apt-get update && apt-get install --yes --no-install-recommends ca-certificates dpkg-dev gh git python3
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
      - name: Compare the libraries of the last release with Debian's
        run: |
          releases=$(gh release list --exclude-drafts --exclude-pre-releases --limit=1)
          [ -n "$releases" ] || { echo "There is no release yet." && exit; }
          gh release download --pattern='*.cdx.json' --dir=sboms
          tools/security_updates.py sboms/*
        env:
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}
