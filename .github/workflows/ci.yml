# SPDX-License-Identifier: Apache-2.0
name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    runs-on: ubuntu-latest
    timeout-minutes: 120
    container:
      image: debian:12
      # The tests create namespaces and mounts, and kill processes whose children someone has to reap.
      options: --privileged --init
    steps:
      - name: Install Git
        # Without it, the next step would download an archive instead of cloning.
        run: |
          apt-get update
          apt-get install -y --no-install-recommends git ca-certificates
          git config --global --add safe.directory "$GITHUB_WORKSPACE"

      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # clang-tidy checks the files that differ from the last release
          persist-credentials: false

      - name: Install micromamba
        # For the toolchains, and for the tests with Kubernetes, Terraform, Compose and SeaweedFS.
        uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
          generate-run-shell: false

      - name: Install the toolchains
        run: scripts/install-toolchain gcc cmake python node go rust java maven

      - name: Test
        # The modules that differ from the base get their costly tests too. A first or forced push has no base.
        env:
          BASE: ${{ github.event.pull_request.base.sha || github.event.before }}
        run: |
          git cat-file -e "$BASE^{commit}" 2>/dev/null || BASE=HEAD
          .ci/run --since "$BASE"

      - name: Keep the logs
        if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: logs
          path: build/log
