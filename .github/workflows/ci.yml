name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
    inputs:
      seed:
        description: SEQ_SEED, to repeat a run
        required: false

permissions:
  contents: read

concurrency:
  group: ci-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  # Every change runs the gate. Nightly runs, manual runs and release tags add the parts of .ci/full.
  plan:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      parts: ${{ steps.list.outputs.parts }}
    steps:
      - uses: actions/checkout@v6
      - id: list
        shell: bash
        env:
          FULL: ${{ github.event_name == 'schedule' || github.event_name == 'workflow_dispatch' || github.ref_type == 'tag' }}
        run: |
          parts=gate
          if [ "$FULL" = true ]; then
            # The part "kubernetes" needs cgroup v1, which the hosted runners lack.
            parts+=" $(.ci/full --list | grep -vx kubernetes | xargs)"
          fi
          echo "parts=$(jq --raw-input --compact-output 'split(" ")' <<<"$parts")" >>"$GITHUB_OUTPUT"

  check:
    name: ${{ matrix.part }}
    needs: plan
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.plan.outputs.parts) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 90 # enough for a run without caches
    container:
      # .ci/install adds Node.js 26, Java 25, Maven 3.10 and Python 3.15.
      image: golang:1.27-bookworm
      # The tests create namespaces and mounts.
      options: --privileged --init
    steps:
      - uses: actions/checkout@v6
        with:
          # The compatibility checks build the releases.
          fetch-depth: 0
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - name: Cache tools and downloads
        uses: actions/cache@v5
        with:
          path: |
            /go/pkg/mod
            ~/.cache/seqsvr-ci/tools
            ~/.cache/seqsvr-ci/languages
            ~/.cache/seqsvr-ci/npm
          key: tools-${{ hashFiles('.ci/install', '**/go.sum', 'internal/testkit/testenv/npm/package-lock.json') }}
      # A saved cache never changes, so the key has the week: build results follow the code without
      # filling the repository's quota.
      - id: week
        run: echo "week=$(date +%G-%V)" >>"$GITHUB_OUTPUT"
      - name: Cache builds
        uses: actions/cache@v5
        with:
          path: |
            ~/.cache/go-build
            ~/.cache/pip
            ~/.cache/seqsvr-ci/*
            !~/.cache/seqsvr-ci/tools
            !~/.cache/seqsvr-ci/languages
            !~/.cache/seqsvr-ci/npm
            ~/.npm
            /root/.m2/repository
          key: builds-${{ matrix.part }}-${{ steps.week.outputs.week }}-${{ hashFiles('go.sum', 'scripts/releases') }}
          restore-keys: |
            builds-${{ matrix.part }}-
            builds-gate-
      - run: ${{ matrix.part == 'gate' && '.ci/run' || format('.ci/full {0}', matrix.part) }}
        env:
          # A release runs the simulations from a fixed seed, so that its result can be repeated. The nightly run draws a new one.
          SEQ_SEED: ${{ inputs.seed || (github.ref_type == 'tag' && '1') || '' }}
