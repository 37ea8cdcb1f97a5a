name: Weekly

on:
  schedule:
    - cron: "17 3 * * 1"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  release-tier:
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: { fetch-depth: 0, persist-credentials: false }
      - uses: actions/setup-node@8fccf151e3ba8038c300f83b40c8fd1e94f9c5ce # v7.2.0
        with: { node-version: 26, check-latest: true }
      - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
        with: { init-shell: none }
      # The tests need PgBouncer 1.24 or newer, which PostgreSQL's own apt repository has and Ubuntu lacks.
      - run: sudo /usr/share/postgresql-common/pgdg/apt.postgresql.org.sh -y
      - run: sudo apt-get update -q && sudo apt-get install -yq --no-install-recommends pgbouncer
      - run: .ci/run release

  audit:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: { persist-credentials: false }
      - uses: actions/setup-node@8fccf151e3ba8038c300f83b40c8fd1e94f9c5ce # v7.2.0
        with: { node-version: 26, check-latest: true }
      # With the development dependencies, because the console is built from them.
      - run: npm audit
      - run: npm audit --prefix dev/site
