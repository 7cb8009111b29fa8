# The long suites at full size, each with a new seed. CI runs only samples, and only of some suites.
# At this size, the suites `nodes` and `package` also run on the newest release of Node.
name: nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  list:
    runs-on: ubuntu-24.04
    outputs:
      suites: ${{ steps.list.outputs.suites }}
    steps:
      - uses: actions/checkout@v7
      # This fills the cache of oracles for the suites.
      - uses: ./.github/actions/setup
      # A warning on the page of the run names the suites that this machine cannot run.
      - id: list
        run: node scripts/test/nightly.ts >>"$GITHUB_OUTPUT"

  suite:
    needs: list
    runs-on: ubuntu-24.04
    strategy:
      fail-fast: false
      max-parallel: 8
      matrix:
        suite: ${{ fromJSON(needs.list.outputs.suites) }}
    steps:
      - uses: actions/checkout@v7
        # The suite `migration` builds the previous release.
        with:
          fetch-depth: 0
      - uses: ./.github/actions/setup
      # The suites install Kubernetes and other third-party programs with it.
      - uses: mamba-org/setup-micromamba@v3
      - if: matrix.suite == 'kubernetes-storage'
        run: npm run oracles -- kubernetes kubernetes-1.38
      - if: matrix.suite == 'programs --newest-kubernetes'
        run: npm run oracles -- control-plane
      - if: matrix.suite == 'juicefs'
        run: npm run oracles -- juicefs
      - if: matrix.suite == 'old-etcd'
        run: npm run oracles -- etcd-3.5-early
      - name: Install the programs that some suites drive
        run: sudo apt-get install --yes bind9-dnsutils haproxy jq libssl-dev strace
      - if: matrix.suite == 'zookeeper-programs'
        run: |
          sudo apt-get install --yes clickhouse-server libzookeeper-mt-dev
          sudo systemctl stop clickhouse-server
      - run: npm run long -- ${{ matrix.suite }}

  # CI skips a few test files that guard neither data nor access.
  tests:
    needs: list
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/setup
      - run: sudo apt-get install --yes golang-cfssl nginx
      - run: npm test -- --all

  # The page of a failed run shows the new entries for test/seeds.json.
  sweep:
    needs: list
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/setup
      - run: npm run sweep -- --minutes 120
      - name: Report the seeds that failed
        if: failure() || cancelled()
        run: |
          {
            echo 'Add these seeds to the list, each with its reason:'
            echo '~~~diff'
            git diff test/seeds.json
            echo '~~~'
          } >>"$GITHUB_STEP_SUMMARY"
