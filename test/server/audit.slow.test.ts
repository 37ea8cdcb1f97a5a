/** @module-tag both-logs */
import { Code } from "@connectrpc/connect";
import { beforeAll, describe, expect, test } from "vitest";

import { createWeirAdminClient } from "../../sdk/admin.ts";
import { createWeirClient } from "../../sdk/node.ts";
import { startWeir } from "../support/weir.ts";
import { createClients, rejectionOf } from "../support/server/clients.ts";
import { publish, sql, usePoisoned } from "../support/server/poison.ts";

const suite = usePoisoned(() => ({ serve: true }));
const METHOD = "weir.admin.v1.DeadLetterAdminService/ReplayDeadLetters";

beforeAll(async () => {
  await publish(suite.weir, [{ value: Buffer.from("no event") }]);
  await suite.untilListed(1);
}, 90_000);

test("the log has each change that succeeded, without its request", async () => {
  await using weir = await startWeir();
  const operator = createClients(weir.baseUrl, await weir.token({ sub: "eve\u2028\u202e" }));
  const { eventTypes, tenants } = operator;
  const [name, parent] = ["eventTypes/a%20b", "tenants/a%22%7C1"];
  await eventTypes.updateEventType({ eventType: { name, public: true } });
  await eventTypes.updateEventType({ eventType: { name, description: "in the request" } });
  await eventTypes.updateEventType({ eventType: { name, deprecated: true }, validateOnly: true });
  await eventTypes.deleteEventType({ name });
  await rejectionOf(eventTypes.deleteEventType({ name }));
  const { secret, token } = await tenants.createTenantToken({ parent, description: "in the request" });
  const subscription = { destination: { case: "pull", value: {} } } as const;
  await createClients(weir.baseUrl, secret).subscriptions.createSubscription({
    subscriptionId: "a",
    subscription,
  });
  await tenants.deleteTenant({ name: parent });
  await tenants.deleteTenant({ name: parent, dryRun: false });

  const line = (method: string, resource: string, rest: object = {}) => ({
    level: "info",
    time: expect.any(String) as string,
    scope: "server.audit",
    message: "Audited change",
    method: `weir.v1.${method}`,
    resource,
    principal: "eve%E2%80%A8%E2%80%AE",
    ...rest,
  });
  await expect
    .poll(() => weir.log().filter(({ scope }) => scope === "server.audit"))
    .toEqual([
      line("EventTypeService/UpdateEventType", name, { public: true }),
      line("EventTypeService/UpdateEventType", name, { public: true }),
      line("EventTypeService/DeleteEventType", name, { public: false }),
      line("TenantService/CreateTenantToken", parent),
      line("SubscriptionService/CreateSubscription", `${parent}/subscriptions/a`, { principal: token!.name }),
      line("TenantService/DeleteTenant", parent),
    ]);
});

describe("the audit trail", () => {
  test("records the caller, request, dry-run flag and result of every call that writes", async () => {
    const startSeconds = Math.floor(Date.now() / 1_000);
    const bob = createClients(suite.weir.baseUrl, await suite.weir.token({ sub: "bob" }), "gRPC");
    const { deadLetters } = suite.clients;
    const name = suite.nameOf(0);
    await deadLetters.replayDeadLetters({ names: [name] });
    await bob.deadLetters.replayDeadLetters({ reason: "MALFORMED", limit: 3, dryRun: false });
    await rejectionOf(deadLetters.replayDeadLetters({ names: [name, suite.nameOf(9)], dryRun: false }));
    await rejectionOf(deadLetters.replayDeadLetters({ filter: "a\0b", names: ["x"] }));
    await deadLetters.replayDeadLetters({ names: [name], dryRun: false });
    // Reads are not recorded.
    await deadLetters.listDeadLetters({});
    const { auditEntries } = await suite.clients.audit.listAuditEntries({});
    expect(
      auditEntries.map(({ principal, method, resource, dryRun, result, detail }) => ({
        principal,
        method,
        resource,
        dryRun,
        result,
        detail,
      })),
    ).toEqual([
      {
        principal: "alice",
        method: METHOD,
        resource: name,
        dryRun: false,
        result: "OK",
        detail: {
          request: { names: [name], dryRun: false },
          outcome: { published: 1, skipped: 0, refused: 0, scanned: 1, truncated: false },
        },
      },
      {
        principal: "alice",
        method: METHOD,
        resource: "x",
        dryRun: true,
        result: "INVALID_NAME",
        detail: { request: { filter: "a\ufffdb", names: ["x"] } },
      },
      {
        principal: "alice",
        method: METHOD,
        resource: "",
        dryRun: false,
        result: "REPLAY_SET_UNSATISFIABLE",
        detail: { request: { names: [name, suite.nameOf(9)], dryRun: false } },
      },
      {
        principal: "bob",
        method: METHOD,
        resource: "",
        dryRun: false,
        result: "OK",
        detail: {
          request: { reason: "MALFORMED", limit: 3, dryRun: false },
          outcome: { published: 0, skipped: 0, refused: 0, scanned: 0, truncated: false },
        },
      },
      {
        principal: "alice",
        method: METHOD,
        resource: name,
        dryRun: true,
        result: "OK",
        detail: {
          request: { names: [name] },
          outcome: { published: 0, skipped: 0, refused: 0, scanned: 1, truncated: false },
        },
      },
    ]);
    expect(auditEntries[0]!.name).toMatch(/^auditEntries\/\d+$/);
    expect(Number(auditEntries[0]!.time!.seconds)).toBeGreaterThanOrEqual(startSeconds);
  });

  test("records calls that are rejected for an invalid timestamp or duration", async () => {
    const { consumers, audit } = createClients(suite.weir.baseUrl, await suite.weir.token(), "gRPC");
    const { group } = suite;
    const name = `consumers/${group}`;
    const restart = (seconds: bigint, nanos: number) => () =>
      consumers.restartConsumer({ name, target: { case: "time", value: { seconds, nanos } } });
    const pause = (seconds: bigint, nanos: number) => () =>
      consumers.pauseConsumer({ name, wait: { seconds, nanos } });
    const calls = [
      { call: restart(1_200_000_000_000n, 0), reason: "INVALID_TARGET", field: "time" },
      { call: restart(1n, -1), reason: "INVALID_TARGET", field: "time" },
      { call: pause(400_000_000_000n, 0), reason: "INVALID_REQUEST", field: "wait" },
      { call: pause(5n, -1), reason: "INVALID_REQUEST", field: "wait" },
      { call: pause(0n, 1_000_000_000), reason: "INVALID_REQUEST", field: "wait" },
    ];
    for (const { call, reason, field } of calls) {
      expect(await rejectionOf(call())).toMatchObject({
        code: Code.InvalidArgument,
        reason,
        violations: [{ field }],
      });
      const { auditEntries } = await audit.listAuditEntries({ pageSize: 1 });
      expect(auditEntries).toMatchObject([{ resource: name, result: reason }]);
    }
    const { auditEntries } = await audit.listAuditEntries({ pageSize: 1 });
    expect(auditEntries[0]!.detail).toEqual({
      request: { name, wait: { seconds: "0", nanos: 1_000_000_000 } },
    });
  });

  test("records a change that lacked its scope once a minute, and is searched by principal", async () => {
    const { audit } = suite.clients;
    const token = await suite.weir.token({ sub: "leaked-100%", scope: "events.write" });
    const { deadLetters, consumers } = createClients(suite.weir.baseUrl, token);
    await rejectionOf(deadLetters.listDeadLetters({}));
    for (let call = 0; call < 3; call += 1) await rejectionOf(deadLetters.replayDeadLetters({}));
    await rejectionOf(consumers.pauseConsumer({ name: "consumers/any" }));
    const found = async (principal: string) =>
      (await audit.listAuditEntries({ principal })).auditEntries
        .map((entry) => `${entry.principal} ${entry.method} ${entry.result}`)
        .toSorted();
    await expect
      .poll(() => found("Leaked"))
      .toEqual([
        "leaked-100% weir.admin.v1.ConsumerAdminService/PauseConsumer SCOPE_MISSING",
        `leaked-100% ${METHOD} SCOPE_MISSING`,
      ]);
    expect([await found("l%"), await found("\0")]).toEqual([[], []]);
    const { nextPageToken: pageToken } = await audit.listAuditEntries({ principal: "leaked", pageSize: 1 });
    expect((await audit.listAuditEntries({ principal: "leaked", pageToken })).auditEntries).toHaveLength(1);
  });

  test("is listed page by page", async () => {
    const { audit } = suite.clients;
    const whole = await audit.listAuditEntries({ pageSize: 200 });
    expect(whole.nextPageToken).toBe("");
    const names: string[] = [];
    let pageToken = "";
    do {
      const page = await audit.listAuditEntries({ pageSize: 2, pageToken });
      names.push(...page.auditEntries.map(({ name }) => name));
      pageToken = page.nextPageToken;
    } while (pageToken !== "");
    expect(names).toEqual(whole.auditEntries.map(({ name }) => name));
    expect(await rejectionOf(audit.listAuditEntries({ pageSize: -1, pageToken: "x" }))).toMatchObject({
      code: Code.InvalidArgument,
      violations: [{ field: "page_size" }, { field: "page_token" }],
    });
  });

  test("names a full disk if that is why its entry cannot be written", async () => {
    await sql(
      suite.weir,
      `create function admin.refuse() returns trigger language plpgsql as 'begin raise disk_full; end'`,
    );
    await sql(
      suite.weir,
      "create trigger refuse before insert on admin.audit_entry execute function admin.refuse()",
    );
    const { message } = await rejectionOf(
      suite.clients.deadLetters.replayDeadLetters({ names: [suite.nameOf(1)], dryRun: false }),
    );
    await sql(suite.weir, "drop function admin.refuse cascade");
    expect(message).toContain("PostgreSQL has a full disk, so nothing was done.");
  });

  test("is written first, so a call does nothing if its entry cannot be written", async () => {
    await suite.untilListed(2);
    const [before, name] = [await suite.logEnd(), suite.nameOf(1)];
    await sql(suite.weir, "alter table admin.audit_entry rename to lost_entry");
    const rejection = await rejectionOf(
      suite.clients.deadLetters.replayDeadLetters({ names: [name], dryRun: false }),
    );
    expect(rejection).toMatchObject({ code: Code.Unavailable, reason: "DATABASE_UNAVAILABLE" });
    expect(rejection.retryAfterMs).toBeGreaterThan(0);
    await sql(suite.weir, "alter table admin.lost_entry rename to audit_entry");
    expect(await suite.logEnd()).toBe(before);
    expect(await suite.clients.deadLetters.replayDeadLetters({ names: [name], dryRun: false })).toMatchObject(
      {
        published: 1,
      },
    );
  });
});

describe("an update that clears settings which its mask does not name", () => {
  const warnings: string[] = [];
  const logger = { warn: (text: string) => warnings.push(text), error: () => {} };
  const connect = async () => {
    const options = { baseUrl: suite.weir.baseUrl, token: await suite.weir.token(), logger };
    return { ...createWeirClient(options), admin: createWeirAdminClient(options) };
  };
  const mask = (...paths: string[]) => ({ updateMask: { paths } });

  /** The response, the newest audit entry and the SDK's only warning must all name these. */
  async function expectNamed(call: Promise<{ clearedFields: string[] }>, paths: string[]): Promise<void> {
    expect((await call).clearedFields).toEqual(paths);
    const { auditEntries } = await (await connect()).admin.audit.listAuditEntries({ pageSize: 1 });
    const isAny = paths.length > 0;
    expect(auditEntries[0]!.detail!["outcome"]).toEqual(isAny ? { clearedFields: paths } : undefined);
    const named = warnings.splice(0).map((warning) => warning.split(": ").at(-1));
    expect(named).toEqual(isAny ? [`${paths.join(", ")}.`] : []);
  }

  test("names those of a subscription, also if they return to a default", async () => {
    const { subscriptions } = await connect();
    const pull = (value: object) =>
      ({ name: "subscriptions/cleared", destination: { case: "pull", value } }) as const;
    const limits = { lease: { seconds: 77n }, maxPerSecond: 5, maxInFlight: 9, fairBy: "subject" };
    const subscription = { ...pull(limits), description: "Mine", filter: 'source = "/none"' };
    await subscriptions.createSubscription({ subscriptionId: "cleared", subscription });
    const update = { subscription: pull({ maxInFlight: 3 }), ...mask("pull", "description") };
    const cleared = ["pull.lease", "pull.max_per_second", "pull.fair_by"];
    expect((await subscriptions.validateSubscriptionUpdate(update)).clearedFields).toEqual(cleared);
    await expectNamed(subscriptions.updateSubscription(update), cleared);
    await expectNamed(subscriptions.updateSubscription({ ...update, ...mask("*") }), ["filter"]);
    await expectNamed(subscriptions.updateSubscription({ ...update, ...mask("*") }), []);
    await subscriptions.deleteSubscription({ name: subscription.name });
  });

  test("names those of a tenant, even a limit of 0", async () => {
    const { tenants } = await connect();
    const name = "tenants/cleared";
    await tenants.updateTenant({ tenant: { name, displayName: "A", limits: { tails: 0, pulls: 2 } } });
    const tenant = { name, limits: { pulls: 3 } };
    await expectNamed(tenants.updateTenant({ tenant, ...mask("limits") }), ["limits.tails"]);
    await expectNamed(tenants.updateTenant({ tenant, ...mask("*") }), ["display_name"]);
  });

  test("names those of an event type", async () => {
    const { eventTypes } = await connect();
    const eventType = { name: "eventTypes/cleared", description: "A" };
    await eventTypes.updateEventType({ eventType: { ...eventType, public: true } });
    await expectNamed(eventTypes.updateEventType({ eventType, ...mask("*") }), ["public"]);
  });
});
