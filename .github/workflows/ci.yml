name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  ci:
    # This image includes Chromium. Ubuntu's own package is a snap, which cannot read the tests' temporary files.
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the compatibility tests build the last release from its commit
          persist-credentials: false

      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
          cache: false # the action would save the runner's cache, but the checks use root's

      - uses: actions/setup-python@v6
        with:
          python-version: "3.15"

      - uses: actions/setup-node@v6
        with:
          node-version: 26

      - uses: mamba-org/setup-micromamba@v2 # for the oldest and the newest Python and Node.js
        with:
          init-shell: none

      # The fault and package tests mount file systems, so they need root. Git refuses a repository that another user
      # owns, so root gets its own copy.
      - name: Run the quick tier for a change, and the full tier at night or on request
        env:
          TIER: ${{ (github.event_name == 'schedule' || github.event_name == 'workflow_dispatch') && 'full' || 'quick' }}
        run: |
          sudo cp -R "$GITHUB_WORKSPACE" /srv/postrider
          sudo -H env "PATH=$PATH" /srv/postrider/.ci/run "$TIER"
