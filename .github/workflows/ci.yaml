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
    name: ${{ matrix.part }}
    runs-on: ubuntu-24.04
    timeout-minutes: 40
    strategy:
      fail-fast: false
      matrix:
        part: [check, quick, slow --shard=1/4, slow --shard=2/4, slow --shard=3/4, slow --shard=4/4]
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        # The upgrade tests and the check for breaking changes need the commit of every release.
        with: { fetch-depth: 0, persist-credentials: false }
      - uses: actions/setup-node@8fccf151e3ba8038c300f83b40c8fd1e94f9c5ce # v7.2.0
        with: { node-version: 26, check-latest: true }
      # Downloads only. Each part has a cache of its own, because each needs other things.
      - uses: actions/cache@55cc8345863c7cc4c66a329aec7e433d2d1c52a9 # v6.1.0
        with:
          path: |
            ~/.npm
            ~/.cache/pip
            ~/.cache/weir
          key: part-${{ strategy.job-index }}-${{ hashFiles('package-lock.json', '.ci/run', 'dev/*/pom.xml', 'sdk/python/requirements-dev.txt') }}
          restore-keys: part-${{ strategy.job-index }}-
      # .ci/run installs its tools, Java, Python and Go with micromamba, and system packages only as root.
      - if: matrix.part != 'check'
        uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
        with: { init-shell: none }
      - if: matrix.part != 'check'
        run: sudo apt-get update -q && sudo apt-get install -yq --no-install-recommends pgbouncer
      - run: .ci/run ${{ matrix.part }}
        env: { WEIR_TEST_INTEROP: required }

  platforms:
    name: ${{ matrix.system }}
    runs-on: ${{ matrix.system }}
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        system: [macos-15, ubuntu-24.04-arm]
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: { persist-credentials: false }
      - uses: actions/setup-node@8fccf151e3ba8038c300f83b40c8fd1e94f9c5ce # v7.2.0
        with: { node-version: 26, check-latest: true }
      - uses: actions/setup-java@d1374f8ac74474200d16ef8ecee22c7ae7a51880 # v6.3.0
        with: { distribution: temurin, java-version: 25 }
      - run: npm test
      - name: Start and stop Weir
        run: |
          npm start &
          curl -fsS --retry 180 --retry-delay 1 --retry-all-errors http://127.0.0.1:8080/readyz
          kill "$!"

  containers:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: { persist-credentials: false }
      - uses: actions/setup-node@8fccf151e3ba8038c300f83b40c8fd1e94f9c5ce # v7.2.0
        with: { node-version: 26, check-latest: true }
      - run: npm test
        env: { WEIR_TEST_SERVICES: containers }

  image:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    services:
      postgres:
        image: postgres:18
        env: { POSTGRES_USER: weir, POSTGRES_PASSWORD: weir }
        ports: ["5432:5432"]
        options: --health-cmd "pg_isready -h 127.0.0.1" --health-interval 2s --health-retries 30
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: { persist-credentials: false }
      - run: docker build -f deploy/Dockerfile -t weir .
      - name: Start Weir
        run: |
          key=$(openssl rand -hex 32)
          docker run --detach --name weir --network host --read-only --cap-drop ALL \
            -e WEIR_DATABASE_URL=postgres://weir:weir@127.0.0.1:5432/weir \
            -e WEIR_SECRET_KEYS="$(openssl rand -base64 32)" -e WEIR_ADMIN_KEY="$key" -e WEIR_TOKEN="$key" \
            weir serve
          curl -fsS --retry 60 --retry-delay 1 --retry-all-errors http://127.0.0.1:8080/readyz
      - name: Publish an event and read it back
        run: |
          docker exec weir weir publish --source /ci --type com.example.built --id 1 --idempotency-key 1 --data '{"amount":120}' --wait
          docker exec weir weir get /ci 1 | grep -F '"amount":120'
          curl -fsS -o /dev/null http://127.0.0.1:8080/console/
      - if: failure()
        run: docker logs weir
