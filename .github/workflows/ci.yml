# See docs/development/releasing.md.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:
  schedule:
    - cron: "17 2 * * 0" # the long tests, every Sunday

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ github.event_name == 'schedule' && 360 || 120 }}
    container:
      image: debian:12
      options: --init --privileged --shm-size=2g # the tests boot a machine and create network namespaces
    env:
      DEBIAN_FRONTEND: noninteractive
      LANG: C.UTF-8
    steps:
      - name: Install Python and Git
        run: |
          apt-get update
          apt-get install --yes --no-install-recommends \
            build-essential ca-certificates curl git iproute2 netbase procps python3-dev python3-venv tzdata
      - uses: actions/checkout@v5
        with:
          path: edge-gateway
          fetch-depth: 0 # the upgrade tests run earlier releases
          persist-credentials: false
      - name: Fetch the test data
        if: vars.TEST_DATA_REPOSITORY != ''
        uses: actions/checkout@v5
        with:
          repository: ${{ vars.TEST_DATA_REPOSITORY }}
          path: shared
          persist-credentials: false
      - if: github.event_name == 'schedule'
        uses: actions/setup-go@v6
        with:
          go-version: stable
          cache: false
      - if: github.event_name == 'schedule'
        uses: dtolnay/rust-toolchain@stable
      - if: github.event_name == 'schedule'
        uses: mamba-org/setup-micromamba@v2
      - name: Test
        working-directory: edge-gateway
        run: ${{ github.event_name == 'schedule' && 'script/test long' || '.ci/run' }}
