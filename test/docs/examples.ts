import { CLIENT_EXAMPLES } from "./client-examples.ts";
import { type Example, GETTING_STARTED, notRun, runBy, stored } from "./example.ts";
import { INSTALLATION_EXAMPLES } from "./installation-examples.ts";
import { PULL_EXAMPLES } from "./pull-examples.ts";

const TUTORIALS = "test/docs/tutorials.release.test.ts";
const STRIPE_SECRET = "export STRIPE_WEBHOOK_SECRET=whsec_only_for_this_guide";
const ORDERS_TABLE = `psql "$DATABASE_URL" -c 'create table if not exists orders (id int primary key, status text, total int)'`;
const LAST_MONTH = Temporal.Now.plainDateISO().subtract({ months: 1 }).toPlainYearMonth().toString();
/** Moves the tutorial's sales into the default time window. */
const RECENT_SALES = { "2026-11": LAST_MONTH };
const UNPERSISTABLE = `
  psql "$DATABASE_URL" -c "
    create or replace function reject() returns trigger language plpgsql as
      'begin raise data_exception; end';
    create trigger reject before insert on events.event for each row execute function reject()"
  weir publish --source /rejected --type rejected
  eventually 'weir dead-letters list --reason UNPERSISTABLE --json | grep /rejected'
  psql "$DATABASE_URL" -c 'drop trigger reject on events.event'`;

/** Every example of the manual, by page. Those with `prints` run in this order, against one Weir. */
export const EXAMPLES: Readonly<Record<string, readonly Example[]>> = {
  "README.md": [
    ...notRun("CI runs npm test, and test/dev/start.slow.test.ts the launcher.", "npm start "),
    ...runBy(TUTORIALS, "npm pack", "weir init", "weir token", "weir.publish"),
    ...runBy("test/sdk/browser.release.test.ts", "weir.tail"),
    { has: "buf curl", prints: /"name":\s*"consumers\/weir\.persist\.v1"[^]*"partitions":/ },
  ],
  ...Object.fromEntries(
    [...GETTING_STARTED, "docs/getting-started/customer-webhooks.md", "examples/starter/README.md"].map(
      (page) => [page, [{ runBy: TUTORIALS }]],
    ),
  ),
  "docs/guides/ingest.md": [{ has: "ce-specversion", prints: /"receipt".*reading-7/ }],
  "docs/reference/api.md": [
    { has: "-o openapi.json", after: "head -c 100 openapi.json", prints: /"openapi":"3\.1/ },
    { has: "SearchEvents", prints: /"events":.*events\/%2Fshop:order-1/ },
    { has: "AggregateEvents", prints: /"groups":[^]*"timeZone":\s*"Europe\/Berlin"/ },
  ],
  "docs/getting-started/cli.md": [
    { has: "weir publish", prints: /^events\/%2Fshop:[^]*order-1/ },
    { has: "weir completion", after: "complete -p weir", prints: /^complete .* weir$/m },
  ],
  "docs/getting-started/your-own-data.md": [
    ...notRun("test/dev/start.slow.test.ts tests the launcher, which the suite has started.", "weir start"),
    { has: "cat > sales.csv", replace: RECENT_SALES, after: "cat sales.csv", prints: /^Sold at,/ },
    { has: "--rows-as-data", prints: /^6 events acknowledged, 0 refused/m },
    { has: "weir stats", replace: RECENT_SALES, prints: /-02 +Coffee +2 +6\.4\b[^]*-04 +Tea +1 +8\.4\b/ },
  ],
  "docs/guides/files.md": [
    {
      has: "--rows-as-data",
      before: `
        printf 'Dropoff time,Passengers,Fare\\n%s 12:00,2,21.50\\n' ${LAST_MONTH}-02 > trips.csv
        printf '{"meta":{"ts":%s},"user":{"id":7},"level":"WARNING"}\\n' $(date +%s) > app.jsonl`,
      after: `${stored("data.Fare > 20")}; ${stored("source = /app AND subject:* AND severity >= WARN")}`,
      prints: /"type":"trip\.ended","time":"[\d-]+T12:00:00-0[45]:00"[^]*"subject":"7"/,
    },
    {
      has: "weir send --dry-run",
      before: `
        now=$(date -u +%Y-%m-%dT%H:%M:%SZ)
        printf 'id,source,type,time\\ncsv,/files,t,%s\\n' $now > orders.csv
        printf '{"specversion":"1.0","id":"json","source":"/files","type":"t","time":"%s"}' $now > more.json`,
      replace: { "https://other.example": "$WEIR_URL" },
      after: `${stored("id = csv")}; ${stored("id = json")}; cat shop.jsonl`,
      prints: /"id":"csv"[^]*"id":"json"[^]*"id":"order-1"/,
    },
  ],
  "docs/guides/search.md": [
    {
      has: "weir search",
      before: "weir publish --source /shop --type com.acme.failed --ext severitytext=ERROR --wait",
      after: "cat orders.jsonl",
      prints: /com\.acme\.failed[^]*EUR[^]*"specversion"/,
    },
    ...runBy(
      "test/server/pages.slow.test.ts",
      "page_size",
      "*der-1*",
      "/GetEvent ",
      "/GetEventJourney",
      "/ExportEvents",
    ),
  ],
  "docs/guides/statistics.md": [
    {
      has: "--distinct",
      before: `weir publish --source /api --type api.request --ext tenant=acme --wait \\
        --data '{"route": "/orders", "ms": 12, "user": "ann", "units": 3}'`,
      // Other pages publish orders without an amount.
      replace: { "--by data.currency": "--by data.currency || [ $? = 4 ]", "2026-11-01": "now-1h" },
      prints:
        /^data\.currency +EVENTS +SUM[^]*^EUR +\d+ +\d[^]*^\/orders +1 +12 +12 +12$[^]*^month +EVENTS +DISTINCT[^]*^subject +EVENTS.* LATEST +DATA/m,
    },
    {
      has: "data.lines[*].sku",
      before: `weir publish --source /till --type basket.paid --wait \\
        --data '{"lines": [{"sku": "cola", "cents": 100}, {"sku": "chips", "cents": 500}]}'`,
      // Other pages publish orders without lines.
      replace: { "com.acme.order.*": "basket.*" },
      prints: /^chips +1 +500$[^]*^cola +1 +100$/m,
    },
    {
      has: "november.json",
      replace: { "2026-12-03T00:00:00Z": "now", "2026-11-01": "now-1h", "2026-12-01": "now" },
      after: "cat november.json",
      prints: /"complete":true.*"key":\["acme"\],"count":1,"sum":"3"/,
    },
    { has: "8080/v1/stats", prints: /"data\.route":"\/orders","count":1,"p50":12,[^]*"complete":true/ },
  ],
  "docs/guides/event-types.md": [
    { has: "types infer", after: "cat event-types/*", prints: /com\.acme\.invoice\.paid +1[^]*"required"/ },
    { has: "types push", prints: /Saved com\.acme\.invoice\.paid[^]*0 files written/ },
    { has: "types check", prints: /checked 1 event, all valid/ },
    { has: "types generate", after: "cat events.ts", prints: /total: number/ },
    ...runBy("test/event-types/typed-sdk.slow.test.ts", "createWeirClient<Events>"),
    { has: "types export", after: "cat asyncapi.json", prints: /"asyncapi": "3\.0\.0"/ },
  ],
  "docs/guides/schemas.md": [
    ...runBy(
      "test/schemas/types.slow.test.ts",
      "message OrderPlaced",
      "export const schemas",
      "createWeirClient",
    ),
    ...runBy("test/schemas/schemas.test.ts", "types push"),
  ],
  "docs/guides/tail.md": [
    {
      has: "weir tail",
      before:
        "while weir publish --source /tailed --type t --ext severitytext=WARN > /dev/null; do :; done &",
      isEndless: true,
      prints: /\/tailed/,
    },
    ...runBy("test/server/pages.slow.test.ts", "/TailEvents"),
    { has: "weir.tail", isEndless: true, prints: /^com\.acme\.door\.opened \{"door":4\}$/m },
  ],
  "docs/guides/nextjs.md": [{ runBy: "test/docs/nextjs.release.test.ts" }],
  "docs/guides/browser.md": [
    { has: "createViewerToken", prints: /^\S{40,}$/m },
    ...runBy("test/sdk/browser.release.test.ts", "weir.tail", "weir.stats", "searchEvents"),
  ],
  "docs/guides/sqs.md": [
    {
      has: "create queue",
      before: "export QUEUE_SECRET=example",
      replace: {
        "https://sqs.eu-west-1.amazonaws.com": "$RECEIVER",
        "--sqs-secret-env": "--sqs-region eu-west-1 --dry-run --sqs-secret-env",
      },
      prints: /SQS queue +http\S+orders/,
    },
  ],
  "docs/reference/signatures.md": [
    { has: "create legacy", prints: /Extra signature +github, with its own secret/ },
    {
      has: "update legacy",
      after: "weir subscriptions delete legacy --yes",
      prints: /X-Acme-Signature: t=\$\{timestamp\}/,
    },
  ],
  "docs/operating/alerts.md": [
    {
      has: "alerts-pagerduty",
      replace: { "https://events.pagerduty.com": "$RECEIVER", "https://ntfy.sh": "$RECEIVER" },
      after: "weir subscriptions delete alerts-pagerduty --yes; weir subscriptions delete alerts-ntfy --yes",
      prints: /alerts-pagerduty[^]*alerts-ntfy/,
    },
    {
      has: "hooks.slack.com",
      replace: { "https://hooks.slack.com": "$RECEIVER" },
      after: "weir subscriptions delete alerts --yes",
      prints: /weir:system/,
    },
  ],
  "docs/guides/webhooks.md": [
    ...runBy("test/cli/webhooks.slow.test.ts", "new Webhook", "node receiver.mjs"),
    {
      has: "create chat",
      replace: { "https://hooks.slack.com": "$RECEIVER" },
      after: "weir subscriptions delete chat --yes",
      prints: /Format +template/,
    },
    { has: "create orders", prints: /whsec_/ },
    { has: "subscriptions test", prints: /\b20\d\b/ },
    {
      has: "weir listen",
      before: "while weir publish --source /shop --type com.acme.order.heard > /dev/null; do :; done &",
      isEndless: true,
      prints: /com\.acme\.order\.heard/,
    },
  ],
  "docs/guides/receiving-webhooks.md": [
    { has: "create payments", prints: /^URL +http:.*\/v1\/inbound\/payments$/m },
    {
      has: "openssl dgst",
      before: STRIPE_SECRET,
      after: stored("id = evt_1"),
      prints: /stripe\.invoice\.paid/,
    },
    { has: "weir search", prints: /evt_1[^]*amount_paid/ },
    ...runBy("test/cli/sources.slow.test.ts", "constructEvent"),
    { has: "create billing", before: STRIPE_SECRET, prints: /^Filter +principal = "sources\/payments"$/m },
    {
      has: "deliveries recover",
      after: "eventually 'weir deliveries list billing | grep delivered'",
      prints: /delivered .*stripe\.invoice\.paid|stripe\.invoice\.paid.* delivered/,
    },
    { has: "create stripe-live", prints: /weir sources rotate-secret stripe-live/ },
    { has: "sources rotate-secret", before: STRIPE_SECRET, prints: /The new secret works now/ },
    { has: "--expect-every", prints: /\b6h\b/ },
    { has: "weir listen", before: STRIPE_SECRET, isEndless: true, prints: /Ready/ },
    { has: "create builds", prints: /v1\/inbound\/builds[^]*v1\/inbound\/alerts/ },
  ],
  "docs/reference/sources.md": [{ has: "openssl ecparam", prints: /sendgrid[^]*^MFkw/m }],
  "docs/reference/webhooks.md": runBy("test/cli/webhooks.slow.test.ts", "createPublicKey"),
  "docs/guides/subscription-files.md": [
    {
      has: "subscriptions export",
      after: "cat subscriptions.yaml",
      prints: /subscriptions\.yaml written[^]*Nothing to change[^]*env: SUBSCRIPTION_ORDERS_SECRET/,
    },
  ],
  "docs/guides/importing.md": notRun(
    "It needs a Svix account. test/import/ uses a stand-in.",
    "weir import svix",
  ),
  "docs/guides/deliveries.md": [{ has: "--failing", prints: /No deliveries|DELIVERY/ }],
  ...PULL_EXAMPLES,
  "docs/guides/recovery.md": [
    { has: "order-history", after: "weir subscriptions delete order-history --yes", prints: /^Catch-up /m },
    { has: "--mode missing", prints: /--yes/ },
    { has: "deliveries cancel", prints: /^To cancel +\d/m },
    { has: "--mode undo-cancel", prints: /^Cancelled since /m },
  ],
  "docs/guides/renaming.md": [
    {
      has: "create billing-orders",
      after: "weir subscriptions delete billing-orders --yes",
      prints: /billing-orders/,
    },
    {
      has: "--created-until",
      before: `weir subscriptions create renamed --pull --filter 'type = renamed'
        weir publish --source /renamed --id earlier --type renamed --wait
        created=now`,
      replace: { invoicing: "renamed" },
      after: "weir subscriptions delete renamed --yes",
      prints: /\/deliveries\/\d+.*earlier/,
    },
    ...notRun("It is a fragment. test/sdk/consume-stop.slow.test.ts tests the option replaces.", "replaces:"),
  ],
  "docs/guides/tenants.md": [
    {
      has: "createTenantToken",
      replace: { '4000, "127.0.0.1"': '"embed.sock"' },
      before: "eventually 'curl -s -X POST --unix-socket embed.sock http://localhost/portal-link' &",
      isEndless: true,
      prints: /http:.*#token=weir_tt_/,
    },
    {
      has: "tenants whoami",
      // The guide continues the tutorial, which has done this.
      before: `mkdir public-types
        echo '{"type": "com.acme.invoice.sent", "public": true}' > public-types/invoice.json
        weir types push public-types --yes > /dev/null 2>&1
        weir publish --source /billing --type com.acme.invoice.sent --ext tenant=globex --wait
        token=$(weir tenants token globex)
        eventually 'WEIR_TOKEN=$token weir search | grep specversion' > /dev/null`,
      prints: /com\.acme\.invoice\.sent[^]*read and write[^]*their data team/,
    },
    { has: "Service/CreateTenantToken", prints: /"secret":"weir_tt_.*"portalUrl":"http/ },
    { has: "tenants update", prints: /Globex Ltd[^]*subscriptions +100/ },
    { has: "tenants delete", prints: /Deleted tenants\/globex with \d tokens/ },
  ],
  "docs/guides/outbox.md": [
    {
      has: "insert into orders (id, total) values (17",
      before: ORDERS_TABLE,
      after: stored("subject = order-17"),
      prints: /"order-17"/,
    },
    ...runBy("test/support/outbox/application.ts", "to shop_app", "to shop_relay"),
    ...notRun("It configures drizzle-kit, which the tests do not install.", "schemaFilter"),
    ...notRun("These are signatures.", "weir.record_event(type text"),
    { has: "createOutbox", after: stored("subject = order-18"), prints: /"order-18"/ },
  ],
  "docs/reference/outbox.md": [
    ...notRun(
      "It needs a generated client. test/outbox/sdk.test.ts records with Prisma.",
      "prisma.$transaction",
    ),
    ...runBy("test/outbox/end-to-end.test.ts", "delete from weir.poisoned"),
    {
      has: "weir outbox list",
      before: `entry=$(psql "$DATABASE_URL" -qAt -c "
        select from weir.record_event('com.acme.poisoned', '/shop');
        update weir.outbox set retry_at = now();
        with moved as (delete from weir.outbox returning *)
        insert into weir.poisoned select * from moved returning seq" | tail -1)`,
      // A requeued entry would be published, and leave nothing to discard.
      replace: { "--all-poisoned": "--all-poisoned --dry-run", "/42": "/$entry", " 42": " $entry --yes" },
      prints: /com\.acme\.poisoned[^]*discarded/i,
    },
  ],
  "docs/reference/inbox.md": [
    {
      has: "new Kysely",
      before: `psql "$DATABASE_URL" -c "create table shipments (order_id text)"
        weir subscriptions create shipping --pull --filter 'source = "/till" AND subject = order-79'
        weir publish --source /till --type com.acme.order.placed --subject order-79 --wait`,
      isEndless: true,
      prints: /shipped order-79/,
    },
    ...notRun(
      "It needs a generated client. test/outbox/inbox-libraries.slow.test.ts uses the same savepoint.",
      "savepoint before_insert",
    ),
    { has: "select weir.mark_handled", prints: /^ t$/m },
  ],
  "docs/guides/inbox.md": [
    {
      has: "insert into invoices",
      before: `psql "$DATABASE_URL" -c "create table invoices (order_id text)"
        weir subscriptions create invoicing --pull --filter 'source = "/till" AND subject = order-71'
        weir publish --source /till --type com.acme.order.placed --subject order-71 --wait
        ${stored("type = com.acme.invoice.created AND subject = order-71")} &`,
      isEndless: true,
      prints: /"causationid"/,
    },
    { has: "grant usage", replace: { billing_app: "current_user" }, prints: /GRANT\nGRANT/ },
    // Deletes the row that the reference's example has inserted.
    { has: "delete from", prints: /DELETE 1/ },
  ],
  "docs/guides/batches.md": [
    {
      has: "consumeBatch",
      before: `psql "$DATABASE_URL" -c "create table sales (data jsonb)"
        weir subscriptions create warehouse --pull --filter 'subject = order-72'
        weir publish --source /till --type com.acme.sale.made --subject order-72 --wait`,
      isEndless: true,
      prints: /^loaded 1/m,
    },
  ],
  "docs/guides/expecting.md": [
    { has: "create usage-arrives", prints: /subscriptions\/usage-arrives/ },
    { has: "create invoices-settle", prints: /subscriptions\/invoices-settle/ },
    {
      has: "--overdue",
      after: "weir subscriptions get invoices-settle --json",
      prints: /"match":\s*"subject"/,
    },
  ],
  "docs/guides/verifying.md": [{ runBy: "test/cli/verify.slow.test.ts" }],
  "docs/guides/watching-tables.md": [
    { has: "weir.watch_table", before: ORDERS_TABLE, prints: /watch_table/ },
    { has: "weir.extensions", after: stored("type = com.acme.order.created"), prints: /"actor":"user-7"/ },
    {
      has: "outbox snapshot",
      after: stored("type = com.acme.order.snapshot AND subject = 19"),
      prints: /is complete[^]*"19"/,
    },
    { has: "weir.unwatch_table", prints: /unwatch_table/ },
  ],
  "docs/operating/erasure.md": [
    {
      has: "weir erase 'data",
      before: `weir publish --source /people --type signed-up --id p1 --data '{"customer": {"email": "a@example.com"}}'
        ${stored("source = /people")}`,
      prints: /events +1\n[^]*state +completed[^]*events +1\n/,
    },
    {
      has: "weir erase --containing",
      before: `weir publish --source /spelled --type signed-up --id s1 --data '{"url": "/bye?email=Lou%40example.com"}'
        ${stored("source = /spelled")}`,
      prints: /events +1\n[^]*%2Fspelled:s1[^]*state +completed[^]*events +1\n/,
    },
    { has: "erasures export", after: "cat erased.jsonl", prints: /events\/%2Fpeople:p1/ },
    { has: "erasures apply", prints: /state +running/ },
  ],
  "docs/operating/dead-letters.md": [
    { has: "dead-letters list", prints: /invoice-42[^]*invoice-42/ },
    {
      has: "dead-letters resolve",
      replace: { "/load-test'": "/billing' --yes" },
      prints: /resolved|dismissed/i,
    },
    {
      has: "dead-letters replay",
      before: UNPERSISTABLE,
      replace: { "--reason": "--yes --reason" },
      prints: /published/,
    },
    {
      has: "dead-letters redrive ",
      before: UNPERSISTABLE,
      // A redrive of one dead letter may end before it can be paused.
      replace: { "--reason": "--yes --reason", "redrives/ID": "--help" },
      prints: /redrives\/(?!ID)/,
    },
    { has: "letter_scan", prints: /^DELETE/ },
  ],
  "docs/operating/postgresql.md": [
    {
      has: "create role weir login",
      replace: { " weir": " another" },
      prints: /CREATE ROLE\nCREATE DATABASE/,
    },
    {
      has: "create role weir_temporary",
      before: `psql "$DATABASE_URL" -c 'create role rotated'`,
      replace: { " weir": " rotated" },
      prints: /CREATE ROLE\nALTER ROLE/,
    },
    ...runBy(
      "test/postgres/moves/moves.release.test.ts",
      "pg_upgrade",
      "vacuumdb",
      "create subscription",
      "connection limit 0",
      "drop subscription",
      "weir migrate",
      "weir outbox install",
    ),
    ...runBy("test/restores/copies.slow.test.ts", "--nothing-lost"),
  ],
  "docs/operating/retention.md": [
    ...runBy("test/workers/consent.slow.test.ts", "weir retention confirm"),
    {
      has: "pg_class",
      before: `psql "$DATABASE_URL" -c 'create table events.event_2020_01 (like events.event_default)'`,
      replace: { "2026_01": "2020_01" },
      prints: /event_2020_01[^]*DROP TABLE/,
    },
  ],
  ...INSTALLATION_EXAMPLES,
  ...CLIENT_EXAMPLES,
  "CONTRIBUTING.md": notRun("These commands run the tests themselves, and start Weir.", "npm test"),
  "docs/internals/testing.md": [
    ...notRun("These commands run the tests themselves.", "npm run check"),
    ...notRun("It is a test file, shortened from test/serve/kafka.slow.test.ts.", "startWeir"),
  ],
  "docs/internals/walkthroughs/publish.md": notRun(
    "It only names the call that the page follows.",
    "weir.publish",
  ),
};
