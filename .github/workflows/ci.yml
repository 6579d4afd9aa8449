name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    if: github.event_name == 'push' || github.event_name == 'pull_request'
    timeout-minutes: 90
    runs-on: ubuntu-24.04
    # The tests install Debian 12 packages and need privileges to create namespaces and mounts.
    container:
      image: node:20-bookworm
      options: --privileged --init --volume /lib/modules:/lib/modules:ro
    steps:
      - uses: actions/checkout@v5
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: .ci/run

  full-tests:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    timeout-minutes: 300
    strategy:
      fail-fast: false
      matrix:
        node: [oldest, packaged]
    runs-on: ubuntu-24.04
    # The tests install Debian 12 packages and need privileges to create namespaces and mounts.
    container:
      image: node:20-bookworm
      options: --privileged --init --volume /lib/modules:/lib/modules:ro
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the upgrade test builds an older commit
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: npm ci
      - name: Use the Node that the package contains
        if: matrix.node == 'packaged'
        run: |
          npm run package -- --fast --output /opt/weft amd64
          echo /opt/weft/amd64/usr/lib/weft/node/bin >> "$GITHUB_PATH"
      - run: npm run test:coverage
      - run: npm run test:full

  packages:
    if: github.event_name != 'pull_request'
    timeout-minutes: 30
    runs-on: ubuntu-24.04
    container: node:20-bookworm
    steps:
      - uses: actions/checkout@v5
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: npm ci
      - run: npm run package
      - uses: actions/upload-artifact@v4
        with:
          name: packages
          path: |
            dist/package/weft*
            dist/package/SHA256SUMS
