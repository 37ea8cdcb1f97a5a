import { readFileSync } from "node:fs";
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from "vitest";

import { parseDuration } from "#frontend/duration.ts";

import { blocksOf } from "../../support/markdown.ts";
import { openPool } from "../../support/postgres/query.ts";
import { createClients, rejectionOf } from "../../support/server/clients.ts";
import { sketch } from "../../support/server/events.ts";
import { type Installation, startInstallation } from "../../support/server/tenant-installation.ts";
import { startWeir } from "../../support/weir.ts";
import { loadReference, type Reference, type Reply } from "../openapi/reference.ts";

const GUIDE = "docs/guides/statistics.md";
const BLOCKED_READS = `select from pg_stat_activity
  where datname = current_database() and wait_event_type = 'Lock' and application_name = 'weir server export'`;
const MINUTE_MS = 60_000;
const DAY_MS = 86_400_000;
/** Yesterday at 22:00 in UTC, which is today in Tokyo. */
const START = Math.floor(Date.now() / DAY_MS) * DAY_MS - 120 * MINUTE_MS;
const at = (minutes: number): string =>
  new Date(START + minutes * MINUTE_MS).toISOString().replace(".000", "");
const TODAY = at(120).slice(0, 10);

let site: Installation;
let reference: Reference;
let token: string;

function request(minutes: number, data: string, more: Record<string, string> = {}) {
  return sketch({ type: "api.request", tenant: "acme", user: "ann", time: at(minutes), ...more }, data);
}

beforeAll(async () => {
  site = await startInstallation(["api.request", "large"], {
    WEIR_SEARCH_EXPORTS: "1",
    WEIR_SEARCH_QUEUE_WAIT: "1s",
  });
  reference = await loadReference(site.weir.baseUrl);
  token = await site.weir.token({ scope: "events.read" });
  await site.publish(
    request(0, '{"route": "/a", "ms": 10}'),
    request(1, '{"route": "/a", "ms": 30}', { user: "bob" }),
    request(2, '{"route": "/b", "ms": 200}', { tenant: "other" }),
    request(5, '{"route": "/a", "ms": 4000}', { type: "private" }),
    request(6, '{"route": "/a", "ms": 0.5}'),
    request(10, '{"cents": 12345678901234567891}\n', { type: "paid", subject: "json" }),
    request(11, 'a "b"', { type: "paid", subject: "text", datacontenttype: "text/plain" }),
  );
});
afterAll(() => site[Symbol.asyncDispose]());

const bearer = (secret: string): RequestInit => ({ headers: { authorization: `Bearer ${secret}` } });

/** Also checks the response against the OpenAPI document. */
function get(query: string, secret = token): Promise<Reply> {
  return reference.fetch(`/v1/stats?${query}`, bearer(secret));
}

async function viewerToken(): Promise<string> {
  const created = { parent: "tenants/acme", filter: "ext.user = ann" };
  return (await site.operator.tenants.createViewerToken(created)).secret;
}

/** Expects an export to be refused, after it has waited a second for the only permit. */
async function expectNoPermit(): Promise<void> {
  const { reason } = await rejectionOf(Array.fromAsync(site.operator.search.exportEvents({})));
  expect(reason).toBe("STREAM_CAPACITY");
}

interface InfinityQuery {
  readonly url: string;
  readonly url_options: { readonly params: readonly Readonly<Record<"key" | "value", string>>[] };
  readonly root_selector: string;
  readonly columns: readonly { readonly selector: string }[];
}

/** The time range of a panel, in milliseconds since 1970. */
interface TimeRange {
  readonly from: number;
  readonly to: number;
}

/** Expands only the macros that Infinity's backend knows, because no browser expands the others for an alert rule. */
function expandMacros(text: string, { from, to }: TimeRange): string {
  const chooseInterval = (_macro: string, list: string): string => {
    const args = list.split(",");
    const limit = args.findIndex((each, index) => index % 2 === 0 && to - from <= (parseDuration(each) ?? 0));
    return limit < 0 ? args.at(-1)! : args[limit + 1]!;
  };
  return text
    .replace(/\$__customInterval\((.*?)\)/, chooseInterval)
    .replace("${__timeFrom}", String(from))
    .replace("${__timeTo}", String(to));
}

/** Requests the URL of the manual's Grafana panel, and returns the panel's columns. */
async function queryPanel(range: TimeRange, filter?: string): Promise<unknown[][]> {
  const panel = blocksOf(GUIDE).find(({ text }) => text.includes("infinity-datasource"))!;
  const target = (JSON.parse(panel.text) as { targets: InfinityQuery[] }).targets[0]!;
  const query = new URLSearchParams();
  for (const { key, value } of target.url_options.params) query.append(key, expandMacros(value, range));
  if (filter !== undefined) query.set("filter", filter);
  // Infinity sorts the parameters by name.
  query.sort();
  const reply = await reference.fetch(`${target.url}?${String(query)}`, bearer(token));
  expect(reply.status, `with ${JSON.stringify(reply.body).slice(0, 300)}`).toBe(200);
  const rows = (reply.body as Record<string, Record<string, unknown>[]>)[target.root_selector]!;
  // In a selector, a dot without a backslash leads into an object.
  const names = target.columns.map(({ selector }) => selector.split(/(?<!\\)\./)[0]!.replaceAll("\\", ""));
  return rows.map((row) => names.map((name) => row[name]));
}

test.each([
  [
    "an hour",
    60 * MINUTE_MS + 123,
    [
      [at(0), "/a", 30],
      [at(0), "/b", 200],
      [at(5), "/a", 0.5],
    ],
  ],
  [
    "a month",
    30 * DAY_MS,
    [
      [at(-22 * 60), "/a", 30],
      [at(-22 * 60), "/b", 200],
    ],
  ],
])("the manual's Grafana panel gets its columns for %s", async (_, length, expected) => {
  expect(await queryPanel({ from: START, to: START + length })).toEqual(expected);
});

test("returns the first rows, and the totals of all groups", async () => {
  const values = "sum=data.ms&avg=data.ms&min=data.ms&max=data.ms&distinct=ext.user";
  const percentiles = "percentile_of=data.ms&percentiles=0,50&percentiles=99.9";
  const counts = { missing: 0, notNumbers: 0, erased: 0 };
  const { body } = await get(
    `filter=type=api.request&by=data.route&${values}&${percentiles}&order_by=count+desc&limit=1`,
  );
  expect(body).toEqual({
    rows: [
      {
        "data.route": "/a",
        count: 3,
        sum: 40.5,
        avg: 13.5,
        min: 0.5,
        max: 30,
        p0: 0.5,
        p50: 10,
        "p99.9": 30,
        distinct: 2,
        ...counts,
      },
    ],
    complete: true,
    count: 4,
    sum: 240.5,
    avg: 60.125,
    min: 0.5,
    max: 200,
    p0: 0.5,
    p50: 10,
    "p99.9": 200,
    distinct: 2,
    ...counts,
    groupCount: 2,
    percentileError: 0,
    possiblyErased: 0,
    storingBehind: false,
    mayBeLost: false,
    deadLetters: false,
  });
});

test("keeps every digit, gives latest events, and says what is missing", async () => {
  const query = "filter=type=paid&by=subject&max=data.cents&latest=true&order_by=key";
  expect((await get(query)).body).toMatchObject({
    complete: false,
    rows: [
      { subject: "json", latest: { type: "paid", time: at(10) } },
      { subject: "text", max: null, missing: 1, latest: { dataText: 'a "b"' } },
    ],
  });
  const response = await fetch(`${site.weir.baseUrl}/v1/stats?${query}`, bearer(token));
  expect(await response.text()).toMatch(
    /"max":12345678901234567891,.*"data":\{"cents": 12345678901234567891\}/,
  );
});

test("a row's time is the start of its shortest period", async () => {
  const monday = Temporal.PlainDate.from(TODAY).subtract({
    days: Temporal.PlainDate.from(TODAY).dayOfWeek - 1,
  });
  const timeOf = async (by: string) => ((await get(`${by}&tz=+09:00`)).body as { rows: object[] }).rows;
  expect(await timeOf("by=month")).toMatchObject([{ time: `${TODAY.slice(0, 7)}-01T00:00:00+09:00` }]);
  expect(await timeOf("by=month&by=week")).toMatchObject([
    { time: `${String(monday)}T00:00:00+09:00`, week: String(monday), month: TODAY.slice(0, 7) },
  ]);
});

test("a server on a Node.js without Temporal gives the same periods", { tags: "slow" }, async () => {
  vi.stubEnv("WEIR_TEST_NODE_FLAGS", "--no-harmony-temporal");
  onTestFinished(() => void vi.unstubAllEnvs());
  await using other = await startWeir({ databaseUrl: site.weir.databaseUrl });
  const query = `by=week&by=hour&tz=Asia/Kathmandu&since=${at(0).slice(0, 10)}`;
  const response = await fetch(`${other.baseUrl}/v1/stats?${query}`, bearer(await other.token()));
  const { rows } = (await get(query)).body as { rows: object[] };
  expect(rows).not.toEqual([]);
  expect(await response.json()).toMatchObject({ rows });
});

test.each([
  [`since=${at(1)}&until=${at(6)}`, 3],
  [`since=${TODAY}T07:01:00+09:00`, 6],
  [`since=${START + MINUTE_MS}`, 6],
  [`until=${START / 1_000 + 60}`, 1],
  [`since=${TODAY}`, 0],
  [`since=${TODAY}&tz=Asia/Tokyo`, 7],
  ["since=now-2d&until=now+1h", 7],
  ['filter=subject != "${route}" type=paid', 2],
  [`filter=type=paid OR type=private&since=${at(11)}`, 1],
])("%s selects %i events", async (query, count) => {
  expect((await get(query)).body).toMatchObject({ count });
});

test.each([
  ["sinse=now-1h", "Did you mean since?"],
  ["sum=data.a&sum=data.b", "sum: Give it only once."],
  ["since=", "is not a time"],
  ["since=20261101", "is not a time"],
  ["since=2026-02-30", "is not a time"],
  ["since=now-1y", "is not a time"],
  ["since=now&until=now-1h", "until: Must be later than since."],
  ["since=2026-11-01&tz=browser", "Unknown time zone"],
  ["filter=type=a) OR (type=b&since=now-1h", "filter: At 6"],
  ["filter=data.route = ${route:doublequote}", "was not expanded"],
  ["by=2m", "Cannot group by"],
  ["percentile_of=data.ms&percentiles=p95", "percentiles: Use numbers"],
  ["latest=no", "latest: Use true or false."],
  ["limit=-1", "limit: Use a whole number"],
  ["limit=0", "limit: Use a whole number above 0"],
  ["time_zone=UTC", "Did you mean tz?"],
  ["limit=99999999999999999999", "100,000"],
])("rejects %s", async (query, message) => {
  expect(await get(query)).toMatchObject({
    status: 400,
    body: { message: expect.stringContaining(message) },
  });
});

describe("as a call of AggregateEvents", () => {
  test("it adds up only what the token may read", async () => {
    const tokens = [
      token,
      await site.weir.token({ scope: "events.read:api.request" }),
      site.acme.token,
      await viewerToken(),
    ];
    const sums = [];
    for (const secret of tokens) sums.push(((await get("sum=data.ms", secret)).body as { sum: number }).sum);
    expect(sums).toEqual([4240.5, 240.5, 40.5, 10.5]);
    expect(await get("by=principal", site.acme.token)).toMatchObject({ status: 400 });
  });

  test("it checks the token before the query, and takes only GET", async () => {
    expect(await reference.fetch("/v1/stats?unknown=1")).toMatchObject({ status: 401 });
    const post = await fetch(`${site.weir.baseUrl}/v1/stats`, { ...bearer(token), method: "POST" });
    expect([post.status, post.headers.get("allow"), await post.text()]).toEqual([
      405,
      "GET",
      expect.stringContaining("Use GET."),
    ]);
  });

  test("a large result keeps its permit until the client has read it or left", { tags: "slow" }, async () => {
    const ids = Array.from({ length: 30 }, (_, index) => `large-${10 + index}`);
    for (const id of ids)
      await site.publish(request(-3_000, JSON.stringify("x".repeat(900_000)), { id, type: "large" }));
    const query = "filter=type=large&by=id&latest=true&order_by=key";
    expect(await get(query)).toMatchObject({
      status: 400,
      body: { details: [{ debug: { reason: "RESULT_TOO_LARGE" } }] },
    });

    const unread = await fetch(`${site.weir.baseUrl}/v1/stats?${query}&limit=100`, bearer(token));
    await expectNoPermit();
    await unread.body!.cancel();
    const { rows } = (await get(`${query}&limit=100`)).body as {
      rows: { id: string; latest: { data: string } }[];
    };
    expect(rows.map(({ id, latest }) => [id, latest.data.length])).toEqual(ids.map((id) => [id, 900_000]));
  });

  test("a dashboard's twenty calls wait their turn, with every kind of token", { tags: "slow" }, async () => {
    const viewer = await viewerToken();
    await using pool = openPool(site.weir.databaseUrl, 2);
    const blocker = await pool.connect();
    await blocker.query("begin; lock table events.event");
    const dashboard = (secret: string) =>
      Array.from({ length: 20 }, () => get("filter=type=api.request&by=source", secret));
    const calls = dashboard(viewer);
    try {
      await expect.poll(async () => (await pool.query(BLOCKED_READS)).rows).not.toHaveLength(0);
      calls.push(...dashboard(token), ...dashboard(site.acme.token));
      // A viewer token may have one call at a time, and a search waits for only a second.
      const search = createClients(site.weir.baseUrl, viewer).search.searchEvents({});
      expect((await rejectionOf(search)).reason).toBe("TENANT_LIMIT");
      await expectNoPermit();
    } finally {
      blocker.release(true);
    }
    expect((await Promise.all(calls)).map(({ status }) => status)).toEqual(calls.map(() => 200));
  });

  // It comes last, because it locks the tenant out.
  test("it counts against a tenant's limits", async () => {
    const viewer = await viewerToken();
    await site.operator.tenants.updateTenant({
      tenant: { name: "tenants/acme", limits: { searches: 0 } },
      updateMask: { paths: ["limits.searches"] },
    });
    for (const secret of [site.acme.token, viewer])
      await expect.poll(() => get("", secret)).toMatchObject({ status: 429 });
  });
});

test("gives a row for each product in an array, and refuses a sum that would pass for one product's", async () => {
  const lines = [
    { sku: "cola", cents: 100 },
    { sku: "chips", cents: 500 },
  ];
  await site.publish(request(-60, JSON.stringify({ lines }), { type: "order" }));
  const query = "filter=data.lines[*].sku=cola&sum=data.lines[*].cents";
  expect((await get(query)).status).toBe(400);
  expect((await get(`${query}&by=data.lines[*].sku`)).body).toMatchObject({
    count: 1,
    sum: 100,
    rows: [{ "data.lines[*].sku": "cola", sum: 100 }],
  });
  expect((await get("filter=type=order&sum=data.lines[*].cents&by=data.lines[*].sku")).body).toMatchObject({
    count: 1,
    rows: [
      { "data.lines[*].sku": "chips", sum: 500 },
      { "data.lines[*].sku": "cola", sum: 100 },
    ],
  });
});

// It comes last, because the other tests count all events.
test(
  "the manual's Grafana panel gets 70 routes over seven days, or those of a variable",
  { tags: "slow" },
  async () => {
    const routes = Array.from({ length: 70 }, (_, index) => `/${10 + index}`);
    const minutes = Array.from({ length: 7 * 24 }, (_, hour) => (hour - 7 * 24) * 60);
    const points = minutes.flatMap((minute) => routes.map((route, ms) => ({ minute, route, ms })));
    const events = points.map(({ minute, route, ms }) => request(minute, JSON.stringify({ route, ms })));
    for (let start = 0; start < events.length; start += 256)
      await site.publish(...events.slice(start, start + 256));
    // Infinity makes a series for each route only if the rows are in time order.
    expect(await queryPanel({ from: START - 7 * DAY_MS, to: START })).toEqual(
      points.map(({ minute, route, ms }) => [at(minute), route, ms]),
    );

    const [, filter] = /`(type = api\.request [^`]*doublequote[^`]*)`/.exec(readFileSync(GUIDE, "utf8"))!;
    for (const chosen of [routes.slice(0, 1), routes.slice(1)]) {
      const expanded = filter!.replace("${route:doublequote}", chosen.map((route) => `"${route}"`).join(","));
      const rows = await queryPanel({ from: START - 7 * DAY_MS, to: START }, expanded);
      expect(rows.map(([, route]) => route)).toEqual(minutes.flatMap(() => chosen));
    }
  },
);
