# See docs/development/releasing.md.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:
    inputs:
      campaigns:
        description: Run the campaigns instead of CI
        type: boolean
  schedule:
    - cron: "17 2 * * 0" # the campaigns, every Sunday

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    if: github.event_name != 'schedule' && !inputs.campaigns
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container: &container
      image: debian:12
      options: --init --privileged --shm-size=2g # the tests boot a machine and create network namespaces
    env: &environment
      DEBIAN_FRONTEND: noninteractive
      LANG: C.UTF-8
    steps:
      - &install
        name: Install Python and Git
        run: |
          apt-get update
          apt-get install --yes --no-install-recommends \
            build-essential ca-certificates curl git iproute2 netbase procps python3-dev python3-venv tzdata
      - &checkout
        uses: actions/checkout@v5
        with:
          path: edge-gateway
          fetch-depth: 0 # the upgrade tests run earlier releases
          persist-credentials: false
      - &data
        name: Fetch the test data
        if: vars.TEST_DATA_REPOSITORY != ''
        uses: actions/checkout@v5
        with:
          repository: ${{ vars.TEST_DATA_REPOSITORY }}
          path: shared
          persist-credentials: false
      - &node
        uses: actions/setup-node@v6
        with:
          node-version: 26
      - name: Test
        working-directory: edge-gateway
        run: .ci/run

  campaign:
    if: github.event_name == 'schedule' || inputs.campaigns
    strategy:
      fail-fast: false
      matrix:
        step:
          - toolchains
          - long-pipeline
          - long-simulation
          - long-drivers
          - long-cluster
          - long-sites
          - long-clients
          - long-system
          - long-other
          - properties
          - oldest
          - lowest
          - appliance-life
          - appliance-releases
          - appliance-updates
          - debian13
          - rebuild-wheel
          - rebuild-package
          - seeds-gateway
          - seeds-cluster
          - seeds-torture
    runs-on: ubuntu-24.04
    timeout-minutes: 75 # each job first installs and builds its peers
    container: *container
    env: *environment
    steps:
      - *install
      - *checkout
      - *data
      - *node
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: 25
      - uses: actions/setup-go@v6
        with:
          go-version: stable
          cache: false
      - uses: dtolnay/rust-toolchain@stable
      - uses: mamba-org/setup-micromamba@v2
      - name: Install GCC 16, for the C client's examples
        if: matrix.step == 'long-clients'
        run: |
          micromamba create --yes --prefix /opt/gcc --channel conda-forge gcc=16 gxx=16
          echo /opt/gcc/bin >> "$GITHUB_PATH"
      - name: Run the campaign
        working-directory: edge-gateway
        run: script/release --rehearse ${{ matrix.step }}
      - if: always()
        uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.step }}
          path: |
            edge-gateway/tests/campaigns.txt
            edge-gateway/dist/*/steps
