name: Release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
jobs:
  ci:
    uses: ./.github/workflows/ci.yml
    with:
      script: .ci/full
  draft:
    needs: ci
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true
          cache: false
      - run: make vulnerabilities release VERSION="$GITHUB_REF_NAME"
      - run: gh release create "$GITHUB_REF_NAME" --draft --prerelease="$CANDIDATE" --verify-tag --notes "See CHANGELOG.md." bin/release/*
        env:
          GH_TOKEN: ${{ github.token }}
          CANDIDATE: ${{ contains(github.ref_name, '-') }}
