name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  parts:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      names: ${{ steps.list.outputs.names }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - id: list
        run: echo "names=$(.ci/full --list | jq --raw-input --null-input --compact-output '[inputs]')" >>"$GITHUB_OUTPUT"

  full:
    needs: parts
    name: ${{ matrix.part }}
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.parts.outputs.names) }}
    env:
      PART: ${{ matrix.part }}
      # These parts create namespaces, mount file systems or start mail servers.
      NEEDS_ROOT: ${{ startsWith(matrix.part, 'chaos-') || contains(fromJSON('["upgrade", "interop-servers", "deployment", "voice"]'), matrix.part) }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          # `upgrade` builds the previous release from the history.
          fetch-depth: 0
      - uses: ./.github/actions/setup
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - if: env.NEEDS_ROOT == 'false'
        run: .ci/full "$PART"
      - if: env.NEEDS_ROOT == 'true'
        run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/full "$PART"
      - if: always()
        run: sed -n -e '/^| Part |/,/^| --- /p' -e "/^| $PART |/p" .ci/LEDGER.md >>"$GITHUB_STEP_SUMMARY"
      - if: failure()
        run: sudo chown -R "$USER" target
      - if: failure()
        uses: actions/upload-artifact@v5
        with:
          name: logs-${{ matrix.part }}
          path: |
            target/*.log
            target/chaos*/**/*.log
            crates/testing/fuzz/corpus/*.broke.pack
