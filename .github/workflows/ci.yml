# See docs/development/releasing.md.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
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
      - name: Test
        working-directory: edge-gateway
        run: |
          if [ -d ../shared ]; then
            .ci/run
          else
            echo "::warning::The integration tests did not run: set the variable TEST_DATA_REPOSITORY."
            script/test
          fi
