/** @module-tag both-logs */
import { Code } from "@connectrpc/connect";
import { randomUUID } from "node:crypto";
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import { Readable } from "node:stream";
import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";

import { Stage } from "#gen/weir/v1/event_pb.ts";
import { type EventResult } from "#gen/weir/v1/ingest_pb.ts";
import { MAX_KEYS } from "#postgres/keys/keys.ts";
import { loadConfig } from "#runtime/config.ts";
import { SCOPES } from "../../server/auth/scopes.ts";
import { checkApiKeys } from "../../commands/doctor/api-keys.ts";
import { runInProcess, runWithEnv } from "../support/cli/command.ts";
import { readLog } from "../support/event-log.ts";
import {
  type Clients,
  createClients,
  httpRejectionOf,
  PROTOCOLS,
  rejectionOf,
  statusRejectionOf,
} from "../support/server/clients.ts";
import { sql } from "../support/server/poison.ts";
import { sketch, toMessage } from "../support/server/events.ts";
import { createTestDatabase } from "../support/database.ts";
import { createApiKey, WITHOUT_JWT } from "../support/keys.ts";
import { startWeir, type Weir } from "../support/weir.ts";
import { postEvent } from "../support/server/post-event.ts";

const PATIENT = { timeout: 60_000, interval: 100 };

let weir: Weir;
let operator: Clients;
beforeAll(async () => {
  weir = await startWeir({ workers: true, env: { WEIR_WORKER_ROLES: "persist" } });
  operator = createClients(weir.baseUrl, await weir.token());
});
afterAll(() => weir[Symbol.asyncDispose]());

const as = (secret: string): Clients => createClients(weir.baseUrl, secret);

async function create(apiKeyId: string, scopes: string[], by = operator): Promise<string> {
  return (await by.apiKeys.createApiKey({ apiKeyId, apiKey: { scopes } })).secret;
}

test("a key publishes over every protocol, as the principal of its events, and only within its scopes", async () => {
  const secret = await create("billing", ["events.write"]);
  expect(secret).toMatch(/^weir_ak_[0-9a-f]{64}$/);
  for (const protocol of PROTOCOLS) {
    const event = toMessage(sketch({ id: randomUUID(), source: "/billing" }));
    await createClients(weir.baseUrl, secret, protocol).ingest.createEvent({ event });
  }
  expect((await postEvent(weir, secret, "/billing")).status).toBe(200);
  await vi.waitFor(async () => {
    const { events } = await operator.search.searchEvents({ filter: 'principal = "apiKeys/billing"' });
    expect(events).toHaveLength(PROTOCOLS.length + 1);
  }, PATIENT);

  expect(await rejectionOf(as(secret).search.searchEvents({}))).toMatchObject({ reason: "SCOPE_MISSING" });
  expect(await rejectionOf(as(secret).apiKeys.listApiKeys({}))).toMatchObject({ reason: "SCOPE_MISSING" });
  expect(await as(secret).apiKeys.getCurrentApiKey({})).toMatchObject({
    apiKey: { name: "apiKeys/billing", scopes: ["events.write"] },
  });
});

test("nobody gives a key a scope that they lack, but a wider scope covers a narrower one", async () => {
  const manager = as(await create("manager", ["keys.write", "admin.write", "deliveries.pull:a"]));
  await create("narrower", ["keys.read", "admin.read", "deliveries.pull:a"], manager);
  await create(
    "one-queue",
    ["deliveries.pull:b"],
    as(await create("puller", ["keys.write", "deliveries.pull"])),
  );
  for (const scope of ["events.read", "deliveries.pull", "deliveries.pull:b"])
    expect(await rejectionOf(create("wider", ["admin.read", scope], manager))).toMatchObject({
      reason: "SCOPE_MISSING",
      metadata: { scope },
    });
  const reader = as(await create("reader", ["keys.write", "admin.read"]));
  expect(await rejectionOf(create("wider", ["admin.write"], reader))).toMatchObject({
    reason: "SCOPE_MISSING",
  });
});

const NARROW_SCOPES = ["events.write:/own", "events.write:/team/*"];
const OTHER = "/own/other";
const MIXED = ["/own", OTHER, "/team/a"];
const OUTCOMES = ["receipt", "SOURCE_NOT_ALLOWED", "receipt"];
const DENIED = { reason: "SOURCE_NOT_ALLOWED", metadata: { source: OTHER, allowed: "/own /team/*" } };

const eventFrom = (source: string) => toMessage(sketch({ id: randomUUID(), source }));
const outcomeOf = ({ outcome }: Pick<EventResult, "outcome">) =>
  outcome.case === "error" ? statusRejectionOf(outcome.value).reason : outcome.case;

describe("events.write:SOURCE", () => {
  let key: string;
  beforeAll(async () => {
    key = await createApiKey(weir, { scopes: NARROW_SCOPES });
  });

  test.each(PROTOCOLS)("holds for each event over %s, whether or not receipts wait", async (protocol) => {
    const { ingest } = createClients(weir.baseUrl, key, protocol);
    await ingest.createEvent({ event: eventFrom("/own") });
    const event = eventFrom(OTHER);
    for (const waitFor of [Stage.UNSPECIFIED, Stage.STORED]) {
      expect(await rejectionOf(ingest.createEvent({ event, waitFor }))).toMatchObject({
        ...DENIED,
        code: Code.PermissionDenied,
        message: expect.stringContaining('"/own/other". It allows only "/own", "/team/*".') as string,
      });
      const { results } = await ingest.batchCreateEvents({ events: MIXED.map(eventFrom), waitFor });
      expect(results.map(outcomeOf)).toEqual(OUTCOMES);
      expect(results[2]!.outcome.value).toMatchObject({ stage: waitFor || Stage.ACCEPTED });
    }
    expect(await ingest.validateEvent({ event })).toMatchObject({
      valid: false,
      violations: [{ field: "event.source", reason: DENIED.reason }],
    });
  });

  test("holds for each event of a stream, which continues, and in a JWT", async () => {
    const { ingest } = createClients(
      weir.baseUrl,
      await weir.token({ scope: NARROW_SCOPES.join(" ") }),
      "gRPC",
    );
    const requests = MIXED.map((source, at) => ({ sequence: BigInt(at + 1), event: eventFrom(source) }));
    const [, ...responses] = await Array.fromAsync(ingest.streamEvents(Readable.from(requests)));
    expect(responses.toSorted((a, b) => Number(a.sequence - b.sequence)).map(outcomeOf)).toEqual(OUTCOMES);
  });

  test("holds on every HTTP route", async () => {
    const post = (path: string, body: object): Promise<Response> =>
      fetch(`${weir.baseUrl}/v1/${path}`, {
        method: "POST",
        headers: {
          authorization: `Bearer ${key}`,
          "content-type": `application/cloudevents${Array.isArray(body) ? "-batch" : ""}+json`,
        },
        body: JSON.stringify(body),
      });
    const events = MIXED.map((source) => ({
      specversion: "1.0",
      id: "1",
      source,
      type: "t",
      time: new Date(),
    }));
    expect(await httpRejectionOf(await postEvent(weir, key, OTHER))).toMatchObject({
      ...DENIED,
      status: 403,
    });
    for (const path of ["events", "events:batchCreate"]) {
      expect((await post(path, events)).status).toBe(207);
      expect((await post(path, [events[1]])).status).toBe(403);
    }
    expect(await (await post("events:validate", events[1]!)).json()).toMatchObject({
      valid: false,
      violations: [{ reason: DENIED.reason }],
    });
  });

  test("has let no denied event into the log", async () => {
    const records = await readLog(weir, weir.topic);
    const sources = records.map(({ headers }) => String(headers.find(([name]) => name === "ce_source")?.[1]));
    expect(MIXED.filter((source) => sources.includes(source))).toEqual(["/own", "/team/a"]);
  });

  test("keeps its error short, however long the source and the patterns are", async () => {
    const scopes = Array.from({ length: 50 }, (_, at) => `events.write:/${at}${"a".repeat(1_000)}`);
    const response = await postEvent(weir, await createApiKey(weir, { scopes }), "b".repeat(50_000));
    const { reason, message, metadata } = await httpRejectionOf(response);
    expect(reason).toBe(DENIED.reason);
    expect(JSON.stringify([message, metadata]).length).toBeLessThan(1_500);
  });
});

test("a narrow key passes on only what its patterns contain, and never stands in for the full scope", async () => {
  const others = SCOPES.filter((scope) => !scope.startsWith("events."));
  const team = as(await create("team", [...others, "events.write:/team/*", "events.read:team.*"]));
  await create("member", ["events.write:/team/a/*", "events.read:team.a"], team);
  const expectMissing = async (scope: string, call: Promise<unknown>): Promise<void> =>
    expect(await rejectionOf(call)).toMatchObject({ reason: "SCOPE_MISSING", metadata: { scope } });
  for (const scope of ["events.write", "events.write:/team*", "events.read", 'events.read:"注文"'])
    await expectMissing(scope, create("wider", [scope], team));
  await expectMissing("events.write", team.sources.createSource({ sourceId: "team" }));
  await expectMissing("events.read", team.subscriptions.createSubscription({ subscriptionId: "team" }));
  await expectMissing("events.read", team.tenants.createTenantToken({ parent: "tenants/team" }));
});

test("deleting a key ends its open streams, and its id then gets a key with another secret", async () => {
  const old = await create("reused", ["events.read", "keys.write"]);
  const tail = as(old).tail.tailEvents({})[Symbol.asyncIterator]();
  await tail.next();
  expect(await rejectionOf(create("reused", ["events.read"]))).toMatchObject({ reason: "API_KEY_EXISTS" });

  // A key may delete itself, and still gets the response.
  await as(old).apiKeys.deleteApiKey({ name: "apiKeys/reused" });
  const fresh = await create("reused", ["events.read"]);

  const rest = Array.fromAsync({ [Symbol.asyncIterator]: () => tail });
  expect(await rejectionOf(rest)).toMatchObject({ reason: "TOKEN_INVALID" });
  expect(await rejectionOf(as(old).search.searchEvents({}))).toMatchObject({ reason: "TOKEN_INVALID" });
  await as(fresh).search.searchEvents({});
});

test("a key that another server created works at once, and an expired one does not", async () => {
  const secret = await createApiKey(weir, { id: "expiring" });
  expect((await postEvent(weir, secret)).status).toBe(200);
  await sql(weir, "update admin.api_key set expires_at = now() - interval '1 minute' where id = 'expiring'");
  // An unknown key makes the server load the keys.
  expect((await postEvent(weir, "weir_ak_unknown")).status).toBe(401);
  expect(await httpRejectionOf(await postEvent(weir, secret))).toMatchObject({
    status: 401,
    reason: "TOKEN_EXPIRED",
  });
});

test("a key is the principal of its audit entries, and no secret is stored or logged", async () => {
  const secret = await create("auditor", ["keys.write"]);
  const made = await create("audited", ["keys.read"], as(secret));
  const mistake = await rejectionOf(as(secret).apiKeys.deleteApiKey({ name: made }));
  expect(mistake).toMatchObject({ reason: "INVALID_NAME" });

  const entries = await sql(
    weir,
    "select * from admin.audit_entry where principal = 'apiKeys/auditor' order by id",
  );
  expect(entries).toMatchObject([{ resource: "apiKeys/audited", result: "OK" }, { resource: "[hidden]" }]);
  const keys = await sql(weir, "select k::text from admin.api_key k");
  const everything = JSON.stringify([entries, keys, weir.log(), mistake.message]);
  for (const each of [secret, made]) expect(everything).not.toContain(each.slice(-32));
});

test("an invalid key is rejected with every violation", async () => {
  const apiKey = { scopes: ["event.write"], description: "a\nb", expireTime: timestampFromMs(1_000) };
  const { violations } = await rejectionOf(operator.apiKeys.createApiKey({ apiKeyId: "Bad", apiKey }));
  expect(violations.map(({ field }) => field)).toEqual([
    "api_key_id",
    "api_key.scopes",
    "api_key.description",
    "api_key.expire_time",
  ]);
  expect(await rejectionOf(create("empty", []))).toMatchObject({ violations: [{ field: "api_key.scopes" }] });
});

test.each(["apiKeys/billing", "sources/stripe"])("a JWT cannot have the sub %s", async (sub) => {
  const response = await postEvent(weir, await weir.token({ sub }));
  expect(await httpRejectionOf(response)).toMatchObject({ status: 401, reason: "TOKEN_INVALID" });
});

test("a tenant token cannot use the service, and outlives the key that created it", async () => {
  const minter = as(await create("minter", ["tenants.write", "events.read"]));
  const tenant = as((await minter.tenants.createTenantToken({ parent: "tenants/acme" })).secret);
  await operator.apiKeys.deleteApiKey({ name: "apiKeys/minter" });
  await tenant.tenants.getCurrentTenant({});
  expect(await rejectionOf(tenant.apiKeys.getCurrentApiKey({}))).toMatchObject({
    reason: "TENANT_TOKEN_DENIED",
  });
});

test("after a restore, keys from the backup can only publish, and a new key can do everything", async () => {
  const restored = await createApiKey(weir);
  await sql(weir, "insert into admin.restore default values");
  try {
    await as(await createApiKey(weir)).search.searchEvents({});
    expect(await rejectionOf(as(restored).search.searchEvents({}))).toMatchObject({
      reason: "RESTORE_HOLD",
      message: expect.stringContaining("keys create ID --local") as string,
    });
    expect((await postEvent(weir, restored)).status).toBe(200);
  } finally {
    await sql(weir, "delete from admin.restore");
  }
  await postEvent(weir, "weir_ak_unknown");
  await as(restored).search.searchEvents({});
});

describe("weir keys", () => {
  const run = async (line: string) =>
    runInProcess([...line.split(" "), "--url", weir.baseUrl, "--token", await weir.token()]);

  test("creates, lists and deletes a key", async () => {
    const created = await run("keys create cli --scope events.write,events.read --scope keys.read --ttl 30d");
    const secret = created.stdout.trim();
    expect(created.stderr).toMatch(
      /^apiKeys\/cli has events.write, events.read, keys.read, and works until 2/,
    );
    await as(secret).search.searchEvents({});
    expect((await run("keys list")).stdout).toMatch(
      /^apiKeys\/cli .* events.write,events.read,keys.read +publishes as any source *$/m,
    );

    const mistake = await run(`keys delete ${secret}`);
    expect([mistake.code, mistake.stderr.includes(secret)]).toEqual([2, false]);
    expect(await run("keys create unscoped")).toMatchObject({ code: 2 });
    expect(await run("keys delete cli")).toMatchObject({ code: 0 });
    expect(await run("keys delete apiKeys/cli")).toMatchObject({ code: 1 });
  });

  test("adds scopes to those of presets, and accepts --yes", async () => {
    const { stderr } = await run(
      "keys create preset --preset consumer --preset publisher --scope events.read,deliveries.pull",
    );
    expect(stderr).toContain("apiKeys/preset has deliveries.pull, events.write, events.read, and works");
    expect((await run("keys create typo --preset reader")).stderr).toContain("Unknown preset");
    expect(await run("keys delete preset --yes")).toMatchObject({ code: 0 });
  });

  test("narrows a preset, and marks only wide keys", async () => {
    const narrow = await run(
      "keys create narrow --preset publisher --source /a --source /b/* --type t.* --subscription s",
    );
    expect(narrow.stderr).toMatch(
      / has events.write:\/a, events.write:\/b\/\*, events.read:t.\*, deliveries.pull:s, and .*\n$/,
    );
    expect((await run("keys list")).stdout).toMatch(/^apiKeys\/narrow .*,deliveries.pull:s *$/m);
    expect((await run("keys create wide --preset consumer")).stderr).toContain(
      "It pulls every subscription.",
    );
  });

  test.each([
    ["--scope events.read:order.* --preset read-only", /^Warning: .* reads every type/m],
    ["--type order.* --scope admin.read", /^Warning: .* dead letters of every type/m],
    ["--source /*", /^Warning: .* every source that begins with/m],
  ])("warns of %s", async (options, warning) => {
    expect((await run(`keys create warned ${options}`)).stderr).toMatch(warning);
    expect((await run("keys list")).stdout).toMatch(/^apiKeys\/warned .* wider than it looks/m);
    await run("keys delete warned");
  });

  test.each([
    ["--source /a --scope events.write", "would lift the limit"],
    ["--type t --preset read-only", "dead letters of every type"],
    ["--source /a,/b", "Repeat the option"],
    ["--source *", "use events.write alone"],
    ["--type=", "After the colon, put an event type"],
  ])("rejects %s", async (options, message) => {
    expect(await run(`keys create mistake ${options}`)).toMatchObject({
      code: 2,
      stderr: expect.stringContaining(message) as string,
    });
  });

  test("lists all keys, of which there are never more than the limit", async () => {
    await sql(
      weir,
      `insert into admin.api_key (id, hash, scopes, description) select 'many-' || n, sha256(n::text::bytea), '{}', ''
       from generate_series(1, ${MAX_KEYS} - (select count(*) from admin.api_key)) as n`,
    );
    try {
      expect((await run("keys list --json")).stdout.trim().split("\n")).toHaveLength(MAX_KEYS);
      expect(await rejectionOf(create("more", ["events.write"]))).toMatchObject({ reason: "API_KEY_LIMIT" });
    } finally {
      await sql(weir, "delete from admin.api_key where id like 'many-%'");
    }
  });
});

test(
  "without JWT settings, a server rejects every JWT and says how to create the first key, which is audited",
  { tags: "slow" },
  async () => {
    await using bare = await startWeir({ env: WITHOUT_JWT });
    const hint = expect.stringContaining("keys create admin --local") as string;
    expect(await httpRejectionOf(await postEvent(bare, await weir.token()))).toMatchObject({
      status: 401,
      message: hint,
    });
    expect(bare.log()).toContainEqual(expect.objectContaining({ level: "warn", remedy: hint }));
    expect((await fetch(`${bare.baseUrl}/console/config.json`)).status).toBe(200);

    const env = { WEIR_DATABASE_URL: bare.databaseUrl };
    const first = await runWithEnv(env, ["keys", "create", "admin", "--local"]);
    expect(first).toMatchObject({ code: 0, stderr: expect.stringContaining("every scope") as string });

    const admin = createClients(bare.baseUrl, first.stdout.trim());
    expect((await admin.apiKeys.listApiKeys({})).apiKeys).toMatchObject([
      { name: "apiKeys/admin", scopes: SCOPES },
    ]);
    expect(await sql(bare, "select principal, resource, result from admin.audit_entry")).toEqual([
      { principal: "weir:system", resource: "apiKeys/admin", result: "OK" },
    ]);
    expect((await httpRejectionOf(await postEvent(bare, await weir.token()))).message).not.toContain(
      "--local",
    );
  },
);

test("weir doctor says how to create the first key, and verifies a key without showing it", async () => {
  await using database = await createTestDatabase();
  const config = loadConfig(["database", "tenants", "admin"], { WEIR_DATABASE_URL: database.url });
  expect(await checkApiKeys(config, undefined)).toMatchObject([
    { status: "note", remedy: expect.stringContaining("keys create admin --local") as string },
  ]);

  const secret = await createApiKey({ databaseUrl: database.url }, { id: "one", scopes: ["events.write"] });
  await sql({ databaseUrl: database.url }, "update admin.api_key set expires_at = now() + interval '1 day'");
  expect(await checkApiKeys(config, secret)).toMatchObject([
    { status: "note", message: "These keys expire within two weeks: apiKeys/one." },
    { status: "ok", message: "It is valid for apiKeys/one, with the scopes events.write." },
  ]);
  for (const token of [`${secret}0`, await weir.token()])
    expect((await checkApiKeys(config, token)).at(-1)).toMatchObject({
      check: "Sample token",
      status: "problem",
    });
});
