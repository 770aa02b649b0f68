name: CI
on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
    inputs:
      script:
        type: string
        required: true
permissions:
  contents: read
jobs:
  linux:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # tests build earlier releases
          persist-credentials: false
      # The scripts need Debian 12 and root. The Docker daemon runs inside, because tests mount Debian's /usr into their containers.
      - run: >-
          docker run --rm --init --privileged --cgroupns host -v /var/lib/docker -v /dev:/dev -v /tmp:/tmp -v "$PWD:$PWD" -w "$PWD"
          golang:1.27-bookworm sh -ec 'git config --global safe.directory "*";
          apt-get update -qq; apt-get install -y -qq --no-install-recommends docker.io; dockerd > /var/log/dockerd.log 2>&1 &
          ${{ inputs.script || '.ci/run' }}'
  macos:
    runs-on: macos-latest
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true
      - run: make test
  windows:
    runs-on: windows-latest
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true
      - run: choco install make --no-progress
      - run: make test-windows
        shell: bash
