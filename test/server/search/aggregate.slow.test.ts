import { toBinary, toJson } from "@bufbuild/protobuf";
import { timestampMs } from "@bufbuild/protobuf/wkt";
import { Code } from "@connectrpc/connect";
import pg from "pg";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";

import {
  type AggregateEventsResponse,
  AggregateEventsResponseSchema,
  type AggregateResult,
  AggregateResultSchema,
} from "#gen/weir/v1/search_pb.ts";

import { weirErrorOf } from "../../../sdk/index.ts";
import { runWithEnv } from "../../support/cli/command.ts";
import { erase } from "../../support/erasures/fixture.ts";
import { startConfirmedWorker } from "../../support/retention.ts";
import { type Clients, createClients, rejectionOf } from "../../support/server/clients.ts";
import { sketch } from "../../support/server/events.ts";
import { sql } from "../../support/server/poison.ts";
import { type Installation, startInstallation } from "../../support/server/tenant-installation.ts";

const DAY_MS = 86_400_000;
const ORIGIN = "https://app.example";
const TODAY = Math.floor(Date.now() / DAY_MS) * DAY_MS;
const WAITING =
  "select from pg_stat_activity where datname = current_database() and wait_event_type = 'Lock'";
const READS = `${WAITING} and application_name = 'weir server export'`;
const RUNNING_READS =
  "select from pg_stat_activity where datname = current_database() and application_name = 'weir server export' and state = 'active'";
const daysAgo = (days: number, plusMs = 0): string => new Date(TODAY - days * DAY_MS + plusMs).toISOString();

let site: Installation;
let callers: Readonly<Record<"operator" | "narrow" | "tenant" | "viewer", Clients>>;
let viewerToken: string;

function order(source: string, id: string, data: object, more: Record<string, string> = {}) {
  return sketch(
    { source, id, type: "order", tenant: "acme", user: "ann", time: daysAgo(1, 1), ...more },
    JSON.stringify(data),
  );
}

beforeAll(async () => {
  site = await startInstallation(["order"], { WEIR_SEARCH_EXPORTS: "1", WEIR_CORS_ORIGINS: ORIGIN });
  const { operator, weir } = site;
  ({ secret: viewerToken } = await operator.tenants.createViewerToken({
    parent: "tenants/acme",
    filter: "ext.user = ann",
  }));
  const narrow = createClients(weir.baseUrl, await weir.token({ scope: "events.read:order" }));
  callers = { operator, narrow, tenant: site.acme, viewer: createClients(weir.baseUrl, viewerToken) };
  await site.publish(
    order("shop", "a", { amount: 0.1, country: "DE" }, { time: daysAgo(1, 9) }),
    order("shop", "b", { amount: "0.2", country: "DE" }),
    order("shop", "bob", { amount: 10 }, { user: "bob", time: daysAgo(1, 10) }),
    order("shop", "other", { amount: 100, country: "DE" }, { tenant: "other", time: daysAgo(1, 11) }),
    order("shop", "private", { amount: 1_000, country: "DE" }, { type: "private", time: daysAgo(1, 12) }),
  );
});
afterAll(() => site[Symbol.asyncDispose]());

type Request = Parameters<Clients["search"]["aggregateEvents"]>[0];

async function aggregate({ search }: Clients, request: Request): Promise<AggregateResult> {
  const { message } = (await Array.fromAsync(search.aggregateEvents(request))).at(-1)!;
  if (message.case !== "result") throw new Error("The last message has no result.");
  return message.value;
}

/** Resolves when a blocked aggregation has had the only permit for a second. */
async function untilExportIsRefused(): Promise<void> {
  await expect.poll(() => sql(site.weir, READS)).not.toHaveLength(0);
  const { reason } = await rejectionOf(Array.fromAsync(site.operator.search.exportEvents({})));
  expect(reason).toBe("STREAM_CAPACITY");
}

/** Locks a table, until the result is called or the test ends. */
async function lock(table: string): Promise<() => Promise<void>> {
  const blocker = new pg.Client({ connectionString: site.weir.databaseUrl });
  await blocker.connect();
  onTestFinished(() => blocker.end());
  await blocker.query(`begin; lock table ${table}`);
  return async () => void (await blocker.query("rollback"));
}

/** Makes every read of events wait. */
const lockEvents = () => lock("events.event");

test("gives each group's measures, filter and latest event, and a new installation's result is complete", async () => {
  const field = "data.amount";
  const result = await aggregate(site.acme, {
    filter: "source = shop time >= now-300d",
    groupBy: ["data.country", "hour"],
    sum: field,
    avg: field,
    min: field,
    max: field,
    latest: true,
    timeZone: "+02:00",
  });
  const hour = `${daysAgo(1).slice(0, 10)}T02:00:00+02:00`;
  expect(toJson(AggregateResultSchema, result)).toMatchObject({
    count: "3",
    sum: "10.3",
    min: "0.1",
    max: "10",
    timeZone: "+02:00",
    complete: true,
    groups: [
      { key: [null, hour], count: "1", sum: "10" },
      {
        key: ["DE", hour],
        avg: "0.15",
        latest: { cloudEvent: { id: "a", textData: '{"amount":0.1,"country":"DE"}' } },
      },
    ],
  });
  const { events } = await site.acme.search.searchEvents({
    filter: `source = shop AND ${result.groups[1]!.filter!}`,
  });
  expect(events.map(({ cloudEvent }) => cloudEvent!.id)).toEqual(["a", "b"]);
});

test.each([
  ["operator", "1110.3", "private", true],
  ["narrow", "110.3", "other", true],
  ["tenant", "10.3", "bob", false],
  ["viewer", "0.3", "a", false],
] as const)("the %s adds up only the events and fields that it sees", async (name, sum, id, seesSenders) => {
  const result = await aggregate(callers[name], {
    filter: "source = shop",
    sum: "data.amount",
    latest: true,
  });
  const { cloudEvent, principal, position } = result.groups[0]!.latest!;
  expect([result.sum, cloudEvent!.id, principal !== "", position !== undefined]).toEqual([
    sum,
    id,
    seesSenders,
    seesSenders,
  ]);
  const outcomeOf = (request: Request) =>
    aggregate(callers[name], request).then(
      () => "ok",
      (error: unknown) => weirErrorOf(error)?.reason,
    );
  expect([await outcomeOf({ groupBy: ["principal"] }), await outcomeOf({ filter: "offset > 0" })]).toEqual(
    seesSenders ? ["ok", "ok"] : ["INVALID_AGGREGATION", "INVALID_FILTER"],
  );
});

test.each([
  ["operator", "1000", 5n, 3],
  ["narrow", "100", 4n, 3],
  ["tenant", "10", 3n, 3],
  ["viewer", "0.2", 2n, 2],
] as const)("the %s ranks and counts only the values that it sees", async (name, p100, distinct, length) => {
  const result = await aggregate(callers[name], {
    filter: "source = shop",
    groupBy: ["id"],
    percentileOf: "data.amount",
    percentiles: [0, 100],
    distinct: "data.amount",
    orderBy: "p100 desc",
    limit: 3,
  });
  expect(result).toMatchObject({
    percentiles: { p0: "0.1", p100 },
    distinct,
    groupCount: Number(distinct),
    complete: true,
    groups: { length, 0: { percentiles: { p0: p100, p100 }, distinct: 1n } },
  });
});

test("rounded percentiles make a result incomplete", async () => {
  await site.publish(order("digits", "d", { amount: "9007199254740993" }, { user: "dan" }));
  expect(
    await aggregate(site.acme, { filter: "source = digits", percentileOf: "data.amount" }),
  ).toMatchObject({
    percentileError: Number.EPSILON,
    complete: false,
  });
});

test("a page on another origin can call it with a viewer token", async () => {
  const url = `${site.weir.baseUrl}/weir.v1.SearchService/AggregateEvents`;
  const preflight = await fetch(url, {
    method: "OPTIONS",
    headers: {
      origin: ORIGIN,
      "access-control-request-method": "POST",
      "access-control-request-headers": "authorization",
    },
  });
  const response = await fetch(url, {
    method: "POST",
    headers: {
      origin: ORIGIN,
      authorization: `Bearer ${viewerToken}`,
      "content-type": "application/connect+json",
    },
    body: '\0\0\0\0\x1a{"filter":"source = shop"}',
  });
  for (const { headers } of [preflight, response])
    expect(headers.get("access-control-allow-origin")).toBe(ORIGIN);
  expect(await response.text()).toContain('"count":"2"');
});

test("a type that becomes private during a call is left out of its result", async () => {
  onTestFinished(() => site.setPublic("order", true));
  // The update counts the type's events before it writes, so it has to start before they are locked.
  const unlockTypes = await lock("admin.event_type in exclusive mode");
  const update = site.setPublic("order", false);
  await expect.poll(() => sql(site.weir, WAITING)).not.toHaveLength(0);
  const unlock = await lockEvents();
  const call = aggregate(site.acme, { filter: "source = shop", sum: "data.lines[0]" });
  await expect.poll(() => sql(site.weir, READS)).not.toHaveLength(0);
  await unlockTypes();
  await update;
  await unlock();
  expect(await call).toMatchObject({ count: 0n, groups: [] });
});

test("lists every invalid field of a request", async () => {
  const request = { filter: "typ = a", groupBy: ["day", "tags"], max: "subject", timeZone: "Mars" };
  const { code, violations } = await rejectionOf(aggregate(site.operator, request));
  expect([code, ...violations.map(({ field }) => field)]).toEqual([
    Code.InvalidArgument,
    "filter",
    "group_by[1]",
    "max",
    "time_zone",
  ]);
});

describe("limits", () => {
  beforeAll(async () => {
    for (let n = 0; n < 20; n += 1)
      await site.publish(order("large", `l${n}`, { text: String(n % 10).repeat(900_000) }, { user: "carl" }));
  });

  test.each([
    [{ groupBy: ["data.text"] }, "GROUP_KEYS_TOO_LONG"],
    [{ groupBy: ["id"], latest: true }, "RESULT_TOO_LARGE"],
  ])("%j is rejected with %s, but only for a caller who sees the large events", async (request, reason) => {
    expect(await rejectionOf(aggregate(site.acme, request))).toMatchObject({
      code: Code.FailedPrecondition,
      reason,
    });
    expect((await aggregate(callers.viewer, request)).count).toBe(2n);
  });

  test("with a limit, a large result comes in order, in messages that every gRPC client accepts", async () => {
    const request = { filter: "source = large", groupBy: ["id"], latest: true, orderBy: "key", limit: 19 };
    const messages = await Array.fromAsync(site.acme.search.aggregateEvents(request));
    const groups = messages.flatMap(({ message }) =>
      message.case === "chunk" || message.case === "result" ? message.value.groups : [],
    );
    const ids = Array.from({ length: 20 }, (_, n) => `l${n}`).toSorted();
    expect(groups.map(({ latest }) => latest!.cloudEvent!.id)).toEqual(ids.slice(0, 19));
    expect(messages.at(-1)!.message.value).toMatchObject({ count: 20n, groupCount: 20, complete: true });
    for (const message of messages)
      expect(toBinary(AggregateEventsResponseSchema, message).length).toBeLessThan(4 * 1024 * 1024);
  });

  test("a tenant gets no more chunks once their type is private", async () => {
    onTestFinished(() => site.setPublic("order", true));
    const request = { filter: "source = large", groupBy: ["id"], latest: true, limit: 20 };
    // The result is larger than the connection's buffers, so the server waits for this reader.
    async function readSlowly(): Promise<void> {
      for await (const { message } of site.acme.search.aggregateEvents(request))
        if (message.case === "chunk") await site.setPublic("order", false);
    }
    expect(await rejectionOf(readSlowly())).toMatchObject({
      code: Code.Unavailable,
      reason: "PUBLIC_TYPES_CHANGED",
    });
  });

  test("large calls run one after another", async () => {
    // Eleven large events exceed a tenant's share of the memory, and the connection's buffers.
    const request = { filter: "source = large id = l1*", groupBy: ["id"], latest: true };
    const json = JSON.stringify(request);
    const unread = await fetch(`${site.weir.baseUrl}/weir.v1.SearchService/AggregateEvents`, {
      method: "POST",
      headers: { authorization: `Bearer ${site.acme.token}`, "content-type": "application/connect+json" },
      body: `\0\0\0\0${String.fromCharCode(json.length)}${json}`,
    });
    const reader = unread.body!.getReader();
    let received = "";
    while (!received.includes('"result"')) received += Buffer.from((await reader.read()).value!).toString();

    const unlock = await lockEvents();
    const next = aggregate(site.acme, request);
    await expect.poll(() => sql(site.weir, READS)).not.toHaveLength(0);
    await unlock();
    // A call that has stopped reading is probably waiting for the memory. It must succeed either way.
    await expect.poll(() => sql(site.weir, RUNNING_READS)).toHaveLength(0);
    await reader.cancel();
    expect(await next).toMatchObject({ count: 11n, groups: { length: 11 } });
  });

  test("a cancelled call frees its permit, or its place in the queue", async () => {
    const unlock = await lockEvents();
    const stop = new AbortController();
    const calls = [1, 2].map(() =>
      rejectionOf(
        Array.fromAsync(
          site.operator.search.aggregateEvents({ sum: "data.text[0]" }, { signal: stop.signal }),
        ),
      ),
    );
    await untilExportIsRefused();
    stop.abort();
    await Promise.allSettled(calls);
    await expect.poll(() => sql(site.weir, READS)).toHaveLength(0);
    await unlock();
    expect((await aggregate(site.operator, { filter: "source = shop" })).count).toBe(5n);
  });

  test("a slow call reports its progress before its result", async () => {
    const unlock = await lockEvents();
    const request = { filter: "source = large", sum: "data.text[0]" };
    const call = Array.fromAsync(site.operator.search.aggregateEvents(request));
    // After that second, the call is due to report.
    await untilExportIsRefused();
    await unlock();
    const messages: AggregateEventsResponse[] = await call;
    expect(messages[0]!.message).toMatchObject({
      case: "progress",
      value: { searchedTo: expect.anything() as unknown },
    });
    expect(messages.at(-1)!.message).toMatchObject({ case: "result", value: { count: 20n } });
  });

  test("a viewer's call ends after ten seconds", async () => {
    // Such a call uses up the quota of all viewers with its filter.
    const { secret } = await site.operator.tenants.createViewerToken({
      parent: "tenants/acme",
      filter: "ext.user = carl",
    });
    await lockEvents();
    const call = aggregate(createClients(site.weir.baseUrl, secret), { sum: "data.text[0]" });
    const { reason, message } = await rejectionOf(call);
    expect([reason, message]).toEqual(["QUERY_TIMEOUT", expect.stringContaining("viewer token")]);
  });
});

describe("after an erasure", () => {
  beforeAll(async () => {
    await site.publish(
      order("erasing", "kept", { amount: 1, country: "DE" }),
      order("erasing", "gone", { amount: 2, country: "DE" }, { time: daysAgo(1, 2) }),
      order("erasing", "hidden", { amount: 4, country: "DE" }, { tenant: "other" }),
    );
    await erase(site.operator, "source = erasing id != kept");
  });

  test.each([
    [
      "operator",
      "data.country = DE",
      { sum: "data.amount" },
      { erased: 0n, possiblyErased: 2n, complete: false },
    ],
    ["tenant", "data.country = DE", {}, { erased: 0n, possiblyErased: 1n, complete: false }],
    ["viewer", "data.country = DE", {}, { erased: 0n, possiblyErased: 0n, complete: true }],
    ["tenant", "data.country != FR", {}, { erased: 1n, possiblyErased: 0n, complete: false }],
    ["tenant", "data.country = DE id = kept", {}, { possiblyErased: 0n, complete: true }],
    ["tenant", "", { groupBy: ["type", "day"] }, { erased: 1n, complete: true }],
    ["tenant", "", { groupBy: ["subject"] }, { erased: 1n, complete: false }],
    ["tenant", "", { distinct: "id" }, { distinct: 2n, complete: true }],
    ["tenant", "", { distinct: "data.country" }, { distinct: 1n, missing: 0n, complete: false }],
    ["tenant", "", { percentileOf: "data.amount" }, { percentiles: { p99: "1" }, complete: false }],
    ["tenant", "", { min: "data.amount" }, { min: "1", missing: 0n, complete: false }],
    [
      "tenant",
      "",
      { latest: true },
      { groups: [{ latest: { cloudEvent: { id: "gone" } } }], complete: false },
    ],
  ] satisfies [keyof typeof callers, string, Request, object][])(
    "the %s is told what %j with %j may lack",
    async (name, filter, request, expected) => {
      expect(
        await aggregate(callers[name], { ...request, filter: `source = erasing ${filter}` }),
      ).toMatchObject(expected);
    },
  );
});

test("retention makes a result incomplete unless the filter starts after what it has removed", async () => {
  const keptSince = async (caller: Clients, start: string) => {
    const result = await aggregate(caller, { filter: `source = shop ${start && `time >= "${start}"`}` });
    expect(result.complete).toBe(result.keptSince === undefined);
    return result.keptSince && timestampMs(result.keptSince);
  };
  const retention = {
    WEIR_WORKER_ROLES: "maintain",
    WEIR_RETENTION: "7d",
    WEIR_RETENTION_GRACE: "0s",
    WEIR_RETENTION_DROP: "true",
  };
  const soon = { timeout: 60_000, interval: 100 };
  const first = await startConfirmedWorker(site.weir, retention);
  await expect.poll(() => keptSince(site.acme, daysAgo(300)), soon).toBeDefined();
  const ofTenant = await keptSince(site.acme, daysAgo(300));
  for (const start of ["", daysAgo(300)]) expect(await keptSince(site.operator, start)).toBeUndefined();
  await first.stop();

  await site.publish(order("old", "old", {}, { tenant: "other", time: daysAgo(50) }));
  const second = await site.weir.startWorker(retention);
  await expect
    .poll(async () => (await aggregate(site.operator, { filter: "source = old" })).count, soon)
    .toBe(0n);
  await second.stop();
  // A late event does not bring back what was removed.
  await site.publish(order("old", "late", {}, { time: daysAgo(88) }));
  expect(await keptSince(site.operator, daysAgo(51))).toBeGreaterThan(TODAY - 50 * DAY_MS);
  expect(await keptSince(site.acme, daysAgo(300))).toBe(ofTenant);
  const env = { WEIR_URL: site.weir.baseUrl, WEIR_TOKEN: viewerToken };
  const since = new Date(ofTenant!).toISOString();
  for (const args of [[], ["--since", daysAgo(300)]])
    expect(await runWithEnv(env, ["stats", ...args])).toMatchObject({
      code: 4,
      stdout: expect.stringContaining(
        `events from before ${since}. To leave that time out, use --since ${since}.`,
      ) as string,
    });
  expect(await runWithEnv(env, ["stats", "--since", since])).toMatchObject({ code: 0 });
  for (const caller of [site.operator, site.acme]) {
    const ask = (times: string, request: Request = {}) =>
      aggregate(caller, { ...request, filter: `source = shop ${times}` });
    const incomplete = { complete: false, keptSince: expect.anything() };
    for (const times of ["", `time < "${daysAgo(51)}"`, `time < "${daysAgo(6)}"`, "receive_time >= now-1h"])
      expect(await ask(times), `with ${times}`).toMatchObject(incomplete);
    expect(await ask("", { latest: true })).toMatchObject(incomplete);
    for (const times of [`time >= "${daysAgo(6)}"`, `NOT time < "${daysAgo(6)}"`, "receive_time >= now"])
      expect(await ask(times), `with ${times}`).toMatchObject({ complete: true });
  }
});
