import { timestampFromMs, timestampMs } from "@bufbuild/protobuf/wkt";
import { once } from "node:events";
import { type IncomingMessage, request } from "node:http";
import { text } from "node:stream/consumers";
import pg from "pg";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";

import { type Event } from "#gen/weir/v1/event_pb.ts";
import { hideIssuedTokens } from "#runtime/log.ts";
import { createWeirClient, quoteFilterValue, Summary } from "../../sdk/index.ts";
import { runWithEnv } from "../support/cli/command.ts";
import { erase } from "../support/erasures/fixture.ts";
import { type Clients, createClients, rejectionOf } from "../support/server/clients.ts";
import { sql } from "../support/server/poison.ts";
import { sketch } from "../support/server/events.ts";
import { type Installation, openTail, startInstallation } from "../support/server/tenant-installation.ts";
import { createTenantClients } from "../support/tenants.ts";

const parent = "tenants/acme";
const WEIR_ADMIN_KEY = crypto.randomUUID();
const ODD_USERS = ['x" OR ext.user = "bob', "b*", "\\", "é 1"];

/** Gives a filter 5 tails, 6 streams and 2 MiB for bodies. */
const SMALL_SERVER: Readonly<Record<string, string>> = {
  WEIR_TAIL_STREAMS: "20",
  WEIR_MAX_STREAMS: "24",
  WEIR_MAX_BODY_MEMORY: "32MiB",
};

const SEARCH = ["SearchService/SearchEvents", "application/json"] as const;
const TAIL = ["TailService/TailEvents", "application/connect+json"] as const;
const SLOWLY = { timeout: 15_000 };

let site: Installation;
beforeAll(async () => {
  site = await startInstallation(["order", "confidential.order"], { ...SMALL_SERVER, WEIR_ADMIN_KEY });
  await site.publish(
    eventOf("ann", "a1"),
    eventOf("bob", "confidential-1", { type: "confidential.order", source: "confidential" }),
    eventOf("ann", "a2"),
    eventOf("bob", "confidential-2"),
    eventOf("ann", "confidential-3", { tenant: "confidential" }),
    eventOf("ann", "confidential-4", { type: "confidential.private" }),
    ...ODD_USERS.map((user, at) => eventOf(user, `odd-${at}`)),
  );
});
afterAll(() => site[Symbol.asyncDispose]());

function eventOf(user: string, id: string, others: Record<string, string> = {}) {
  return sketch({ id, source: "s", type: "order", tenant: "acme", user, ...others });
}

type Request = Parameters<Clients["tenants"]["createViewerToken"]>[0];

const WITHOUT_TENANT = { parent: "", types: ["order", "confidential.o*"] };
const create = (request: Request = {}, { tenants }: Clients = site.operator) =>
  tenants.createViewerToken(Object.assign({ parent, filter: "ext.user = ann" }, request));
const clientsOf = ({ secret }: { readonly secret: string }) => createClients(site.weir.baseUrl, secret);
const idsOf = ({ events }: { readonly events: readonly Event[] }) =>
  events.map(({ name }) => name.split(":")[1]!).toSorted();
const reasonOf = async (token: { readonly secret: string }) =>
  (await rejectionOf(clientsOf(token).search.searchEvents({}))).reason;
const textOf = (value: unknown) =>
  JSON.stringify(value, (_, each: unknown) => (typeof each === "bigint" ? String(each) : each));

describe("creating a viewer token", () => {
  test.each([
    "tenants.write",
    "tenants.write events.read:order",
    "tenants.read events.read",
    "viewers.write events.read",
  ])("needs more than %s", async (scope) => {
    const { tenants } = clientsOf({ secret: await site.weir.token({ scope }) });
    expect((await rejectionOf(tenants.createViewerToken({ parent, filter: "id = a" }))).reason).toBe(
      "SCOPE_MISSING",
    );
  });

  test.each([
    "",
    " ",
    "ann",
    "id = a OR NOT data.user = ann",
    "time > now-1h",
    "offset > 1",
    "principal = a",
    'subject = "*ann"',
    `id = ${"a".repeat(1_024)}`,
    Array.from({ length: 17 }, (_, id) => `id = a${id}`).join(" OR "),
  ])("rejects a filter that is empty, too large or not on attributes (%#)", async (filter) => {
    expect((await rejectionOf(create({ filter }))).reason).toBe("INVALID_FILTER");
  });

  test("gives it 15 minutes, and at most an hour", async () => {
    const before = Date.now();
    const createdAt = timestampMs((await create()).expireTime!) - 900_000;
    expect(createdAt).toSatisfy((time: number) => before <= time && time <= Date.now());
    expect((await rejectionOf(create({ ttl: { seconds: 3_601n } }))).message).toContain("ttl: ");
  });

  test("writes nothing, and works in a burst", async () => {
    const rows = () =>
      sql(
        site.weir,
        `select (select count(*) from admin.audit_entry) as entries,
      (select count(*) from admin.tenant_token) as tokens, (select count(*) from admin.viewer_key) as keys`,
      );
    await create();
    const before = await rows();
    await Promise.all(Array.from({ length: 100 }, () => create()));
    expect(await rows()).toEqual(before);
  });
});

describe("creating a viewer token without a tenant", () => {
  const createAs = async (scope: string, types: string[]) =>
    create({ parent: "", types }, clientsOf({ secret: await site.weir.token({ scope }) }));

  test.each([
    ["tenants.write events.read", ["order"], "viewers.write"],
    ["viewers.write", ["order"], "events.read:order"],
    ["viewers.write events.read:order", ["order*"], "events.read:order*"],
    ["viewers.write events.read:order.*", ["order.paid", "ord*"], "events.read:ord*"],
  ])("with %s and the types %j needs %s", async (scope, types, missing) => {
    expect((await rejectionOf(createAs(scope, types))).message).toContain(`lacks the scope ${missing},`);
  });

  test.each([
    [""],
    ["*"],
    ["order confidential*"],
    ["order*paid"],
    ["a".repeat(600), "b".repeat(600)],
    Array.from("abcdefghijklmnopq"),
  ])("rejects types that are malformed or too many (%#)", async (...types) => {
    expect((await rejectionOf(createAs("viewers.write events.read:order*", types))).reason).toBe(
      "INVALID_REQUEST",
    );
  });

  test("needs either types or a parent, and a filter", async () => {
    expect((await rejectionOf(create({ parent: "" }))).reason).toBe("INVALID_NAME");
    expect((await rejectionOf(create({ types: ["order"] }))).reason).toBe("INVALID_REQUEST");
    expect((await rejectionOf(create({ ...WITHOUT_TENANT, filter: "" }))).reason).toBe("INVALID_FILTER");
  });

  test("shows private types and events without a tenant, but none of Weir's own", async () => {
    const note = (id: string) => sketch({ id, source: "s", type: "weir.note", user: "ann" });
    await site.publish(note("own"), note("sent"));
    await sql(site.weir, "update events.event set principal = 'weir:system' where id = 'own'");
    const { search } = clientsOf(await createAs("viewers.write events.read:we*", ["weir.no*"]));
    const response = await search.searchEvents({});
    expect([idsOf(response), response.total!.count]).toEqual([["sent"], 1n]);
    expect((await rejectionOf(search.getEvent({ name: "events/s:own" }))).reason).toBe("EVENT_NOT_FOUND");
  });
});

describe.each([
  { kind: "with", request: { parent }, stranger: WITHOUT_TENANT, only: "" },
  { kind: "without", request: WITHOUT_TENANT, stranger: { parent }, only: "ext.tenant = acme " },
])("a viewer $kind a tenant", ({ kind, request: ofKind, stranger, only }) => {
  const tokenOf = (user: string, seconds = 900n) =>
    create({ ...ofKind, filter: `${only}ext.user = ${quoteFilterValue(user)}`, ttl: { seconds } });
  const viewerOf = async (user: string) => clientsOf(await tokenOf(user));
  const widerClients = async () =>
    kind === "with" ? site.acme : clientsOf(await create({ ...ofKind, filter: "id:*" }));

  test.each(["", "ext.user = bob OR id:*", "type = order", "source = s"])(
    "has only its own events in results and summaries of the filter '%s'",
    async (filter) => {
      const request = { filter, summaries: [Summary.FACETS, Summary.HISTOGRAM, Summary.TOTAL] };
      // Others ask first, in case an answer is cached.
      for (const other of [site.acme, await viewerOf("bob")])
        expect(textOf((await other.search.searchEvents(request)).facets)).toContain("confidential");

      const response = await (await viewerOf("ann")).search.searchEvents(request);

      expect(idsOf(response)).toEqual(["a1", "a2"]);
      expect(textOf(response)).not.toContain("confidential");
      expect(response.total).toMatchObject({ count: 2n });
      expect(response.histogram!.buckets.reduce((sum, { count }) => sum + count, 0n)).toBe(2n);
      expect(response.facets.find(({ field }) => field === "type")!.values).toMatchObject([{ count: 2n }]);
      expect([response.events[0]!.position, response.events[0]!.principal]).toEqual([undefined, ""]);
    },
  );

  test("is not widened by an id with the syntax of a filter", async () => {
    for (const [at, user] of ODD_USERS.entries())
      expect(idsOf(await (await viewerOf(user)).search.searchEvents({}))).toEqual([`odd-${at}`]);
    expect(() => quoteFilterValue(undefined as never)).toThrow("must be a string");
  });

  test("cannot tell another's event from a missing one, and is not offered hidden fields", async () => {
    const { search } = await viewerOf("ann");
    await search.getEvent({ name: "events/s:a1" });
    const errorOf = async (id: string) =>
      textOf(await rejectionOf(search.getEvent({ name: `events/s:${id}` }))).replaceAll(id, "ID");
    for (const at of [2, 3, 4])
      expect(await errorOf(`confidential-${at}`)).toBe(await errorOf("confidential-9"));
    const misspelt = { filter: "principl = a" };
    expect(textOf(await rejectionOf(site.operator.search.searchEvents(misspelt)))).toContain("principal");
    expect(textOf(await rejectionOf(search.searchEvents(misspelt)))).not.toContain("principal");
    const hidden = { filter: "offset > 1" };
    expect((await rejectionOf(openTail(await viewerOf("ann"), hidden))).reason).toBe("INVALID_FILTER");
  });

  test("gains nothing from the page token of a wider token", async () => {
    const { search } = await viewerOf("ann");
    const after = async (wider: Clients) =>
      search.searchEvents({ pageToken: (await wider.search.searchEvents({ pageSize: 1 })).nextPageToken });
    await site.publish(eventOf("bob", `newest-${kind}`));
    expect(idsOf(await after(await widerClients()))).toEqual(["a1", "a2"]);
    for (const other of [site.operator, clientsOf(await create(stranger))])
      expect((await rejectionOf(after(other))).reason).toBe("INVALID_PAGE_TOKEN");
  });

  test("follows only its own events: live, from the last ones, and from the cursor of a wider token", async () => {
    const [cat, end] = [`cat-${kind}`, `end-${kind}`];
    const users = [`dan-${kind}`, cat, `eve-${kind}`];
    const viewer = await viewerOf(cat);
    using wide = await openTail(await widerClients());
    using live = await openTail(viewer);
    // One subject keeps them in order.
    await site.publish(...users.map((user) => eventOf(user, user, { subject: "one" })));
    expect((await wide.take(3)).flatMap(idsOf)).toEqual(users);
    using resumed = await openTail(viewer, { start: { case: "cursor", value: wide.cursor } });
    using last = await openTail(viewer, { start: { case: "last", value: 5 } });
    await site.publish(eventOf(cat, end, { subject: "one" }));
    for (const tail of [live, resumed, last]) {
      const batches = await tail.take(2);
      expect(batches.flatMap(idsOf)).toEqual([cat, end]);
      expect(textOf(batches)).not.toMatch(/"position"|"principal":"[^"]/);
    }
  });

  test("is not shown a hidden event once that is erased", async () => {
    const source = `erased-${kind}`;
    const viewer = clientsOf(await create({ ...ofKind, filter: `source = "${source}" NOT ext.user = fay` }));
    using earlier = await openTail(viewer);
    await site.publish(...["fay", "gus"].map((user) => eventOf(user, user, { source, subject: "one" })));

    await erase(site.operator, "ext.user = fay");

    const name = `events/${source}:fay`;
    expect((await rejectionOf(viewer.search.getEvent({ name }))).reason).toBe("EVENT_NOT_FOUND");
    const response = await viewer.search.searchEvents({});
    expect([idsOf(response), response.total!.count]).toEqual([["gus"], 1n]);
    using resumed = await openTail(viewer, { start: { case: "cursor", value: earlier.cursor } });
    using last = await openTail(viewer, { start: { case: "last", value: 5 } });
    for (const tail of [resumed, last]) expect((await tail.take(1)).flatMap(idsOf)).toEqual(["gus"]);
  });

  test("cannot change its token, or use what a log would show of it", async () => {
    const { secret } = await tokenOf("ann");
    const wider = { filter: "id:*", ttl: { seconds: 3_600n } };
    const others = [
      await create({ ...wider, parent: "tenants/confidential" }),
      await create({ ...wider, parent: "", types: ["c*"] }),
    ];
    const changed = others
      .flatMap((other) =>
        other.secret.split(".").map((part, at) => secret.split(".").toSpliced(at, 1, part).join(".")),
      )
      .filter((each) => each !== secret);
    for (const each of [
      ...changed,
      secret.replace(/\.[^.]+$/, ""),
      hideIssuedTokens(secret),
      "weir_vt_",
      secret.replace("_vt_", "_tt_"),
    ])
      expect(await reasonOf({ secret: each })).toBe("TOKEN_INVALID");
  });

  test("continues its tail with a renewed token, and misses nothing", async () => {
    const [fay, f1, f2, f3] = [`fay-${kind}`, `f1-${kind}`, `f2-${kind}`, `f3-${kind}`];
    await site.publish(eventOf(fay, f1));
    const ids: string[] = [];
    let secret = "";
    const token = async (): Promise<string> => {
      if (ids.length === 0) return ({ secret } = await tokenOf(fay, 1n)).secret;
      await site.publish(eventOf(fay, f2, { subject: "one" }), eventOf(fay, f3, { subject: "one" }));
      return (await tokenOf(fay)).secret;
    };
    const page = createWeirClient({ baseUrl: site.weir.baseUrl, token });
    for await (const { id } of page.tail({ last: 1 })) if (ids.push(id) === 3) break;
    expect(ids).toEqual([f1, f2, f3]);
    expect(await reasonOf({ secret })).toBe("TOKEN_EXPIRED");
  });
});

test("a viewer is locked out with its tenant", async () => {
  const name = "tenants/locked";
  await site.operator.tenants.updateTenant({ tenant: { name, limits: { requestsPerSecond: 0 } } });
  expect(await reasonOf(await create({ parent: name }))).toBe("TENANT_LIMIT");
});

const tokenOf = async (user: string, tenant = "acme") =>
  (
    await site.operator.tenants.createViewerToken({
      parent: `tenants/${tenant}`,
      filter: `ext.user = ${user}`,
    })
  ).secret;
const viewerOf = async (user: string, tenant?: string) =>
  createClients(site.weir.baseUrl, await tokenOf(user, tenant));

/** Sends the headers of a call, and resolves once the server waits for its body. */
async function begin([path, type]: typeof SEARCH | typeof TAIL, user: string) {
  const headers = {
    authorization: `Bearer ${await tokenOf(user)}`,
    "content-type": type,
    expect: "100-continue",
  };
  const call = request(`${site.weir.baseUrl}/weir.v1.${path}`, { method: "POST", headers });
  onTestFinished(() => void call.destroy());
  await once(
    call.on("error", () => {}),
    "continue",
  );
  return call;
}

/** Makes every read of events slow, until the result is disposed of. */
async function lockEvents(): Promise<AsyncDisposable> {
  const client = new pg.Client({ connectionString: site.weir.databaseUrl });
  await client.connect();
  await client.query("begin; lock table events.event");
  return { [Symbol.asyncDispose]: () => client.end() };
}

const metrics = () => site.weir.metrics();
const blockedReads = () =>
  sql(
    site.weir,
    `select from pg_stat_activity
      where datname = current_database() and wait_event_type = 'Lock' and application_name like 'weir server%'`,
  );

describe("a viewer is served beside others that", () => {
  test("have not finished their requests", async () => {
    for (const user of ["a", "b", "c"]) await begin(SEARCH, user);
    for (let at = 0; at < 24; at += 1) await begin(TAIL, `u${at}`);
    const colleague = await viewerOf("ann");
    expect((await colleague.search.searchEvents({})).missing).toEqual([]);
    using _ = await openTail(colleague);
  });

  test("fill their share of the memory for requests", async () => {
    const calls = await Promise.all(Array.from({ length: 5 }, () => begin(SEARCH, "large")));
    const refused = new Promise<IncomingMessage>((resolve) => {
      for (const call of calls) call.on("response", resolve).write(" ".repeat(500 * 1024));
    });
    expect(await text(await refused)).toContain("no memory left");
    await (await viewerOf("ann")).search.searchEvents({});
  });

  test("run a slow search with all its summaries", async () => {
    const [slow, colleague] = [await viewerOf("bob"), await viewerOf("ann")];
    const searches = [];
    {
      await using _ = await lockEvents();
      searches.push(slow.search.searchEvents({}));
      await expect.poll(metrics, SLOWLY).toMatch(/^weir_search_waiting\S* 1$/m);
      searches.push(colleague.search.searchEvents({ summaries: [Summary.NONE] }));
      await expect.poll(blockedReads, SLOWLY).toHaveLength(3);
    }
    expect(await Promise.all(searches)).toMatchObject([{ missing: [] }, { missing: [] }]);
  });

  test("open tails in the past", async () => {
    const past = { start: { case: "last", value: 5 } } as const;
    const open = async (user: string): Promise<void> =>
      (await openTail(await viewerOf(user), past))[Symbol.dispose]();
    let colleague: Promise<void>;
    {
      await using _ = await lockEvents();
      expect((await rejectionOf(Promise.race([open("bob"), open("bob")]))).reason).toBe("TAIL_CAPACITY");
      colleague = open("ann");
      await expect.poll(blockedReads, SLOWLY).toHaveLength(2);
    }
    await colleague;
  });

  test("open as many tails as they can, and so are another tenant and the operator", async () => {
    using tails = new DisposableStack();
    for (let at = 0; at < 5; at += 1) tails.use(await openTail(await viewerOf("many")));
    expect((await rejectionOf(openTail(await viewerOf("many")))).reason).toBe("TAIL_CAPACITY");
    for (const other of [await viewerOf("ann"), await viewerOf("many", "other"), site.operator])
      tails.use(await openTail(other));
  });
});

test("all viewers without a tenant have the share of one tenant", async () => {
  const open = async (user: number) => {
    const { secret } = await site.operator.tenants.createViewerToken({
      types: ["order"],
      filter: `ext.user = u${user}`,
    });
    return openTail(createClients(site.weir.baseUrl, secret));
  };
  await expect.poll(metrics, SLOWLY).toMatch(/^weir_tail_streams\S* 0$/m);
  using tails = new DisposableStack();
  for (let user = 0; user < 10; user += 1) tails.use(await open(user));
  expect((await rejectionOf(open(10))).reason).toBe("TAIL_CAPACITY");
  tails.use(await openTail(site.acme));
});

describe("open calls end", () => {
  const subscription = "subscriptions/queue";

  async function subscribed(tenant: string) {
    const clients = await createTenantClients(site.weir, tenant);
    const destination = { case: "pull", value: {} } as const;
    await clients.subscriptions.createSubscription({
      subscriptionId: "queue",
      subscription: { destination },
    });
    return clients;
  }

  test("when their token expires, and get no later delivery", async () => {
    const lasting = await subscribed("expiring");
    const { secret } = await site.operator.tenants.createTenantToken({
      parent: "tenants/expiring",
      ttl: { seconds: 2n },
    });
    const { deliveries, search } = createClients(site.weir.baseUrl, secret);
    const wait = { seconds: 20n };
    const pulling = deliveries.pullDeliveries({ subscription, wait });
    const { reason } = await rejectionOf(search.waitForEvent({ name: "events/s:late", timeout: wait }));
    expect(reason).toBe("DEADLINE_EXCEEDED");

    await site.publish(sketch({ id: "late", source: "s", type: "order", tenant: "expiring" }));
    expect((await pulling).deliveries).toEqual([]);
    expect((await lasting.deliveries.pullDeliveries({ subscription })).deliveries).toMatchObject([
      { attempt: 1 },
    ]);
  });

  test.each([
    ["stopped", { requestsPerSecond: 0 }],
    ["closed", { tails: 0, pulls: 0 }],
  ])("when the tenant %s gets the limits %j", async (tenant, limits) => {
    const own = await subscribed(tenant);
    const pull = rejectionOf(own.deliveries.pullDeliveries({ subscription, wait: { seconds: 20n } }));
    using ofTenant = await openTail(own);
    using ofViewer = await openTail(await viewerOf("ann", tenant));
    const ends = [pull, rejectionOf(ofTenant.take(1)), rejectionOf(ofViewer.take(1))];

    await site.operator.tenants.updateTenant({ tenant: { name: `tenants/${tenant}`, limits } });

    for (const end of ends) expect((await end).reason).toBe("TENANT_LIMIT");
  });
});

describe("a viewer token without a tenant ends", () => {
  test("with `weir viewers revoke-all`, which is audited and spares the viewers of tenants", async () => {
    const env = {
      WEIR_URL: site.weir.baseUrl,
      WEIR_TOKEN: await site.weir.token({ scope: "viewers.write events.read" }),
    };
    const { stdout } = await runWithEnv(env, [
      "viewers",
      "token",
      "--type",
      "order",
      "--type",
      "b",
      "--filter",
      "id = a1",
    ]);
    const [token, ofTenant] = [{ secret: stdout.trim() }, await create()];
    expect(idsOf(await clientsOf(token).search.searchEvents({}))).toEqual(["a1"]);
    using tail = await openTail(clientsOf(token));
    const ended = rejectionOf(tail.take(1));

    await runWithEnv(env, ["viewers", "revoke-all"]);

    for (const each of [ofTenant, await create(WITHOUT_TENANT)])
      await clientsOf(each).search.searchEvents({});
    expect(await reasonOf(token)).toBe("TOKEN_INVALID");
    expect((await ended).reason).toBe("TOKEN_INVALID");
    const { auditEntries } = await site.operator.audit.listAuditEntries({ pageSize: 1 });
    expect(auditEntries[0]!.method).toContain("DeleteViewerTokens");
  });

  test("with the API key that created it, even if another key takes its id", async () => {
    const { apiKeys } = site.operator;
    const apiKey = {
      scopes: ["viewers.write", "events.read"],
      expireTime: timestampFromMs(Date.now() + 300_000),
    };
    const createWithKey = async (apiKeyId: string) =>
      create(WITHOUT_TENANT, clientsOf(await apiKeys.createApiKey({ apiKeyId, apiKey })));
    const [token, other] = [await createWithKey("leaked"), await createWithKey("kept")];
    expect(token.expireTime).toEqual(apiKey.expireTime);
    using tail = await openTail(clientsOf(token));
    const ended = rejectionOf(tail.take(1));

    await apiKeys.deleteApiKey({ name: "apiKeys/leaked" });

    for (const each of [
      other,
      await createWithKey("leaked"),
      await create(WITHOUT_TENANT, clientsOf({ secret: WEIR_ADMIN_KEY })),
    ])
      await clientsOf(each).search.searchEvents({});
    expect(await reasonOf(token)).toBe("TOKEN_INVALID");
    expect((await ended).reason).toBe("TOKEN_INVALID");
  });
});

describe("a viewer token and its open tail end for good", () => {
  const name = "tenants/leaving";
  /** Changes the database, and makes the server look at once. */
  const change = async (text: string) => {
    await sql(site.weir, text);
    await site.operator.tenants.updateTenant({ tenant: { name, displayName: "Leaving" } });
  };
  const age = (by: string) =>
    change(`update admin.viewer_key set created_at = created_at - interval '${by}'`);

  test("but not when the next key takes over, which removes expired keys", async () => {
    const keys = () => sql(site.weir, "select from admin.viewer_key where tenant = 'leaving'");
    const token = await create({ parent: name });
    await age("2 hours");
    await create({ parent: name });
    expect(await keys()).toHaveLength(2);
    await clientsOf(token).search.searchEvents({});
    await age("3 hours");
    await create();
    expect(await keys()).toEqual([]);
  });

  test.each([
    ["all tokens are revoked", () => site.operator.tenants.deleteTenantTokens({ parent: name })],
    ["the tenant is deleted", () => site.operator.tenants.deleteTenant({ name, dryRun: false })],
    ["its key is three hours old", () => age("3 hours")],
    [
      "the database is restored",
      async () => {
        const withoutTenant = await create(WITHOUT_TENANT);
        await change("insert into admin.restore default values");
        expect(await reasonOf(await create({ parent: name }))).toBe("RESTORE_HOLD");
        expect(await reasonOf(await create(WITHOUT_TENANT))).toBe("RESTORE_HOLD");
        await change("update admin.restore set released_at = now()");
        expect(await reasonOf(withoutTenant)).toBe("TOKEN_INVALID");
      },
    ],
  ])("when %s", async (_, end) => {
    const token = await create({ parent: name });
    using tail = await openTail(clientsOf(token));
    const ended = rejectionOf(tail.take(1));

    await end();

    expect((await ended).reason).toBe("TOKEN_INVALID");
    await clientsOf(await create({ parent: name })).search.searchEvents({});
    expect(await reasonOf(token)).toBe("TOKEN_INVALID");
  });
});
