import { type Example, notRun, runBy, stored } from "./example.ts";

const SETTINGS = "set -a; . .weir/env; set +a";

/** The examples for installing, configuring and running Weir, by page. */
export const INSTALLATION_EXAMPLES: Readonly<Record<string, readonly Example[]>> = {
  "docs/operating/upgrading-from-older-releases.md": [
    ...runBy("test/docs/reclaim-space.slow.test.ts", "bytes_per_event", "index_cleanup on", "reindex index"),
  ],
  "docs/operating/upgrading.md": [{ has: "weir migrate", before: SETTINGS, prints: /^ok +Settings/m }],
  "docs/getting-started/local.md": [
    ...notRun("test/dev/package.release.test.ts runs weir start.", "weir start "),
    { has: "record_event", after: stored("id = shipment-1"), prints: /COMMIT[^]*com\.acme\.order\.shipped/ },
    {
      has: "weir workers",
      // Each command would have its own terminal.
      replace: { "weir tail": "weir tail &", "8081 weir server": "0 weir server &" },
      isEndless: true,
      prints: /Listening/,
    },
  ],
  "docs/operating/running.md": [
    ...notRun("It installs globally. test/dev/package.release.test.ts installs into a folder.", "npm pack"),
    ...notRun("It has placeholders. test/dev/package.slow.test.ts does the same.", "WEIR_SECRET_KEYS"),
    ...runBy("test/dev/package.slow.test.ts", "subscriptions create first"),
    { has: "weir server", before: `${SETTINGS}; export WEIR_PORT=0`, isEndless: true, prints: /Listening/ },
    { has: "doctor --json", before: SETTINGS, replace: { "…": "$WEIR_TOKEN" }, prints: /"ok": ?true/ },
    { has: "/readyz", prints: /"status":"ready"/ },
  ],
  "docs/operating/security-updates.md": [
    ...notRun("It needs a container engine.", "docker build"),
    { has: "reindex", before: SETTINGS, prints: /^REINDEX$/m },
  ],
  "docs/operating/opensearch.md": [
    ...runBy(
      "test/event-store/opensearch/repair.release.test.ts",
      "subscriptions pause",
      "consumers restart",
      "subscriptions resume",
    ),
    ...notRun(
      "It needs a cluster. test/event-store/opensearch/move.release.test.ts runs the same commands.",
      "move --copy-only",
      "move --yes",
      "store clean",
    ),
  ],
  "docs/operating/restore.md": [
    // The short form is run by test/docs/tutorials.release.test.ts.
    { runBy: "test/docs/backup.slow.test.ts" },
  ],
  "docs/operating/runbook.md": [{ runBy: "test/deploy/runbook.release.test.ts" }],
  "docs/operating/consumer-groups.md": [{ runBy: "test/deploy/runbook.release.test.ts" }],
  "docs/operating/buf-curl.md": [{ runBy: "test/deploy/runbook.slow.test.ts" }],
  "docs/operating/deploy.md": [
    ...notRun(
      "It needs a container engine or a cluster.",
      "docker build",
      "docker compose up",
      "weir generate",
      "helm upgrade",
      "port-forward",
    ),
    {
      has: "runbook_url",
      after: "cat weir-alerts.yaml",
      prints: /runbook_url: https:\S+\/main\/docs\/operating\/runbook/,
    },
  ],
  "docs/operating/kafka.md": [
    ...notRun("It needs Kafka's own scripts.", "kafka-topics.sh", "kafka-acls.sh"),
    ...notRun(
      "It only sets variables.",
      "MAX_SIZE",
      "CA_FILE",
      "scram-sha-512",
      "CERT_FILE",
      "oauthbearer",
      "aws-msk-iam",
    ),
  ],
  "docs/operating/authentication.md": [
    { has: "create admin --local", before: SETTINGS, after: "weir keys list", prints: /^apiKeys\/admin /m },
    { has: "keys create billing", prints: /weir_ak_[^]*The billing service[^]*Deleted apiKeys\/billing/ },
    ...runBy("test/console/keycloak.release.test.ts", "resource_access", "client_credentials"),
    ...notRun(
      "It only sets variables.",
      "login.example.com",
      "auth0.com",
      "microsoftonline.com",
      "okta.com",
      "amazonaws.com",
    ),
  ],
  "docs/reference/telemetry.md": notRun("It only sets variables.", "OTEL_METRICS_EXPORTER"),
};
