import { timestampFromDate } from "@bufbuild/protobuf/wkt";
import { Code } from "@connectrpc/connect";
import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";

import { formatEventName } from "#core/event-name.ts";
import { DeliveryState, NoDeliveryReasonSchema, RecoveryMode } from "#gen/weir/v1/delivery_pb.ts";
import { Stage } from "#gen/weir/v1/event_pb.ts";

import { type Run, runInProcess } from "../support/cli/command.ts";
import { type Clients, createClients, rejectionOf } from "../support/server/clients.ts";
import { sql } from "../support/server/poison.ts";
import { sketch, toMessage } from "../support/server/events.ts";
import { createSubscriber, PULL } from "../support/deliveries/subscriber.ts";
import {
  type DeliveryFixture,
  startDeliveryFixture,
  type TestSubscription,
} from "../support/deliveries/fixture.ts";

const [PUBLIC, PRIVATE] = ["com.example.public", "com.example.private"];

let fixture: DeliveryFixture;
let operator: Clients;
beforeAll(async () => {
  fixture = await startDeliveryFixture({ serve: true });
  operator = fixture.clients;
  await operator.eventTypes.updateEventType({ eventType: { name: `eventTypes/${PUBLIC}`, public: true } });
  await operator.eventTypes.updateEventType({
    eventType: { name: `eventTypes/${PRIVATE}`, description: "x" },
  });
}, 90_000);
afterAll(() => fixture[Symbol.asyncDispose]());

async function explain(subscription: string, event: string, { deliveries } = operator, time?: Date) {
  const request = { subscription, event, time: time && timestampFromDate(time) };
  const { delivery, reason, message } = await deliveries.explainDelivery(request);
  return { delivery, reason: NoDeliveryReasonSchema.value[reason]!.localName, message };
}

const explainOwn = ({ name, source }: TestSubscription, id: string, time?: Date) =>
  explain(name, formatEventName(source, id), operator, time);
const saying = (reason: string, text: string) => ({
  delivery: undefined,
  reason,
  message: expect.stringContaining(text) as string,
});

async function publish(attributes: Record<string, string>, data?: string): Promise<string> {
  const event = toMessage(sketch(attributes, data));
  const { receipt } = await operator.ingest.createEvent(
    { event, waitFor: Stage.STORED },
    { timeoutMs: 25_000 },
  );
  return receipt!.name;
}

const setFilter = (name: string, filter: string) =>
  operator.subscriptions.updateSubscription({
    subscription: { name, filter },
    updateMask: { paths: ["filter"] },
  });

describe("ExplainDelivery", () => {
  test("returns the delivery, or the failed condition, and follows a change of the filter", async () => {
    const queue = await fixture.pull({}, { filter: "data.zip = 90210" });
    const json = { datacontenttype: "application/json" };
    await queue.publish(
      { id: "number", ...json, data: '{"zip":90210}' },
      { id: "text", ...json, data: '{"zip":"90210"}' },
      { id: "binary", datacontenttype: "image/png", data: '{"zip":90210}' },
    );
    expect(await explainOwn(queue, "number")).toEqual({
      delivery: await queue.delivery("number"),
      reason: "UNSPECIFIED",
      message: "",
    });
    expect(await explainOwn(queue, "text")).toEqual(
      saying(
        "FILTER_MISMATCH",
        `data.zip is the text "90210", not a number. This is judged by today's settings.`,
      ),
    );
    expect(await explainOwn(queue, "binary")).toEqual(saying("UNREADABLE_PAYLOAD", "is binary"));

    await setFilter(queue.name, 'data.zip = "90210"');
    expect(await explainOwn(queue, "text")).toEqual(saying("MATCHES_NOW", "the filter was different"));
    expect((await explainOwn(queue, "number")).delivery).toBeDefined();
  });

  test("names a later subscription until a backfill, and then the removal of its delivery", async () => {
    const event = await publish({ source: "/early" });
    const { name } = await fixture.pull({}, { filter: 'source = "/early"' });
    expect(await explain(name, event)).toEqual(saying("LATER_SUBSCRIPTION", "would send it"));

    const range = { since: { seconds: 1n }, mode: RecoveryMode.MISSING };
    await operator.deliveries.recoverDeliveries({ subscription: name, ...range, dryRun: false });
    await expect.poll(async () => (await explain(name, event)).delivery, { timeout: 30_000 }).toBeDefined();

    // As retention does, which the workers apply only now and then.
    await sql(
      fixture.weir,
      `with purged as (delete from delivery.delivery where source = '/early' returning subscription, stored_at)
       update delivery.queue set purged_until = stored_at from purged where queue.subscription = purged.subscription`,
    );
    expect(await explain(name, event)).toEqual(saying("DELIVERY_REMOVED", "retention"));
  });

  test("returns a delivery that was coalesced", async () => {
    const queue = await fixture.pull({ coalesce: true });
    await queue.publish({ id: "old", subject: "s" }, { id: "new", subject: "s" });
    await operator.deliveries.pullDeliveries({ subscription: queue.name });
    expect((await explainOwn(queue, "old")).delivery?.state).toBe(DeliveryState.COALESCED);
  });

  test("tells apart events that share a name, and points to a corrected duplicate", async () => {
    const queue = await fixture.pull({}, { filter: 'subject = "right"' });
    const [first, second] = [new Date(Date.now() - 2_000), new Date(Date.now() - 1_000)];
    const send = (time: Date, subject: string) =>
      publish({ source: queue.source, id: "1", time: time.toISOString(), subject });
    await send(first, "wrong");
    await send(first, "right");
    await send(second, "right");
    expect((await explainOwn(queue, "1")).message).toMatch(
      /"wrong".*again with other content.*give its time/,
    );
    expect((await explainOwn(queue, "1", second)).delivery).toBeDefined();
  });

  test("advises a new id for a duplicate only if it was meant as another event", async () => {
    const queue = await fixture.pull({}, { filter: 'subject = "other"' });
    const event = { source: queue.source, id: "1", time: new Date().toISOString() };
    await publish(event);
    await publish(event);
    expect((await explainOwn(queue, "1")).message).toContain(
      "a duplicate is never delivered. If you meant it as another event, give it a new id.",
    );
  });

  test("names an erasure", async () => {
    const queue = await fixture.pull({}, { filter: "data.a = 1" });
    await queue.publish({ id: "1", data: '{"a":"secret"}' });
    await operator.erasures.startErasure({ filter: `source = "${queue.source}"`, dryRun: false });
    await expect
      .poll(() => explainOwn(queue, "1"), { timeout: 40_000 })
      .toEqual(saying("EVENT_ERASED", "erased"));
  });

  test("names a dead letter, but not to a tenant", async () => {
    const tenant = await createSubscriber(fixture);
    await tenant.subscribe();
    await sql(
      fixture.weir,
      `create function reject_event() returns trigger language plpgsql as $$ begin
         if new.id = 'rejected' then raise exception 'not this one' using errcode = '22023'; end if; return new; end $$;
       create trigger rejecting before insert on events.event for each row execute function reject_event()`,
    );
    const event = await publish({ id: "rejected", type: PUBLIC, tenant: tenant.id });
    expect(await explain(tenant.main, event)).toEqual(saying("DEAD_LETTERED", "deadLetters/"));
    expect((await rejectionOf(explain(tenant.main, event, tenant))).reason).toBe("EVENT_NOT_FOUND");
  });

  test("tells the operator why a tenant cannot see an event, and the tenant that there is none", async () => {
    const tenant = await createSubscriber(fixture, "gid://shop/1");
    await tenant.subscribe();
    const missing = await rejectionOf(explain(tenant.main, "events/shop:none", tenant));
    for (const [attributes, reason] of [
      [{ type: PRIVATE, tenant: tenant.id }, "PRIVATE_TYPE"],
      [{ type: PUBLIC, tenant: "gid:%2F%2Fshop%2F1" }, "OTHER_TENANT"],
      [{ type: PUBLIC }, "NO_TENANT"],
    ] as const) {
      const event = await publish({ source: "shop", ...attributes });
      expect((await explain(tenant.main, event)).reason).toBe(reason);
      const hidden = await rejectionOf(explain(tenant.main, event, tenant));
      expect(hidden).toMatchObject({ code: Code.NotFound, reason: "EVENT_NOT_FOUND" });
      expect(hidden.message.replace(event, "events/shop:none")).toBe(missing.message);
    }
    await setFilter(tenant.main, "subject:*");
    const [own] = await tenant.publish(PUBLIC);
    expect(await explain("subscriptions/main", own!, tenant)).toEqual(
      saying("FILTER_MISMATCH", "subject is missing"),
    );
    await setFilter(tenant.main, "");
    const [delivered] = await tenant.publish(PUBLIC);
    const { delivery } = await explain(tenant.main, delivered!, tenant);
    expect(delivery?.name).toContain("tenants/gid:%2F%2Fshop%2F1/subscriptions/main/deliveries/");
  });

  test("tells a tenant nothing of another's event that has the same name as its own", async () => {
    const tenant = await createSubscriber(fixture);
    await tenant.subscribe({ ...PULL, filter: 'subject = "wanted"' });
    const now = Date.now();
    const send = (owner: string, subject: string, ageMs: number) =>
      publish({
        id: "shared",
        type: PUBLIC,
        tenant: owner,
        subject,
        time: new Date(now - ageMs).toISOString(),
      });
    await send("other", "secret", 2_000);
    const event = await send(tenant.id, "own", 1_000);
    await send("other", "secret", 1_000);
    expect((await explain(tenant.main, event, tenant)).message).toBe(
      `The filter requires subject = "wanted", but subject is "own". This is judged by today's settings.`,
    );
  });

  test("needs both scopes, valid names, and an event that is stored", async () => {
    const { name } = await fixture.pull();
    for (const scope of ["events.read", "subscriptions.read"]) {
      const clients = createClients(fixture.weir.baseUrl, await fixture.weir.token({ scope }));
      expect((await rejectionOf(explain(name, "events/a:b", clients))).reason).toBe("SCOPE_MISSING");
    }
    const { violations } = await rejectionOf(explain("orders", "events/a:%00"));
    expect(violations).toMatchObject([{ field: "subscription" }, { field: "event" }]);
    expect((await rejectionOf(explain(name, "events/a:b"))).reason).toBe("EVENT_NOT_FOUND");
    expect((await rejectionOf(explain("subscriptions/none", "events/a:b"))).reason).toBe(
      "SUBSCRIPTION_NOT_FOUND",
    );
  });
});

describe("the CLI", () => {
  async function weir(args: readonly string[], token?: string): Promise<Run> {
    vi.stubEnv("WEIR_URL", fixture.weir.baseUrl).stubEnv("WEIR_TOKEN", token ?? (await fixture.weir.token()));
    return runInProcess(args).finally(() => vi.unstubAllEnvs());
  }

  const reasonsIn = ({ stdout }: Run): unknown[] =>
    stdout
      .trim()
      .split("\n")
      .flatMap((line) => (JSON.parse(line) as { noDelivery?: unknown }).noDelivery ?? []);

  test("shows in weir where a near miss before ten subscriptions for other types", async () => {
    const tenant = await createSubscriber(fixture, "many");
    await tenant.subscribe({ ...PULL, filter: "subject:*" });
    for (let at = 0; at < 10; at += 1) await tenant.subscribe({ ...PULL, filter: "type = other" }, `a${at}`);
    const [event] = await tenant.publish(PUBLIC);
    const reasons = reasonsIn(await weir(["where", event!]));
    expect(reasons).toHaveLength(10);
    expect(reasons[0]).toMatchObject({ subscription: tenant.main, reason: "FILTER_MISMATCH" });
  });

  test("says in weir where why subscriptions did not get an event", async () => {
    const tenant = await createSubscriber(fixture, "tenants/auth0|1");
    await tenant.subscribe({ ...PULL, filter: "subject:*" });
    await tenant.subscribe(undefined, "all");
    const own = await fixture.pull();
    const [event] = await tenant.publish(PUBLIC);
    const ofTenant = { subscription: tenant.main, reason: "FILTER_MISMATCH" };

    expect(reasonsIn(await weir(["where", event!], tenant.token))).toMatchObject([ofTenant]);
    const all = reasonsIn(await weir(["where", event!]));
    expect(all.slice(0, 2)).toMatchObject([
      ofTenant,
      { subscription: expect.stringMatching(/^subscriptions/) as string },
    ]);
    expect(reasonsIn(await weir(["where", event!, "--subscription", own.source.slice(1)]))).toMatchObject([
      { subscription: own.name, message: expect.stringContaining('source is "shop"') as string },
    ]);
    const unscoped = await weir(["where", event!], await fixture.weir.token({ scope: "events.read" }));
    expect([unscoped.code, unscoped.stderr, reasonsIn(unscoped)]).toEqual([0, "", []]);
    expect(await weir(["where", event!, "--subscription", "none"])).toMatchObject({
      code: 1,
      stderr: expect.not.stringContaining("event log") as string,
    });
  });

  test("warns about unknown types, which for a tenant include the private ones", async () => {
    const tenant = await createSubscriber(fixture);
    await publish({ type: "com.example.stored" });
    const types = [
      PUBLIC,
      PRIVATE,
      "com.*.stored",
      "weir.subscription.disabled",
      "com.example.publi",
      "org.*",
    ];
    const filter = types.map((type) => `type = "${type}"`).join(" OR ");
    const warnedOf = async (args: readonly string[], token?: string) => {
      const { code, stderr } = await weir(args, token);
      expect(code).toBe(0);
      return Array.from(stderr.matchAll(/^Warning: .*"(.*)"/gm), ([, type]) => type);
    };
    const create = ["subscriptions", "create", "typo", "--pull", "--filter", filter];
    const update = ["subscriptions", "update", "typo", "--filter", filter];

    expect(await warnedOf(create)).toEqual(types.slice(4));
    for (const command of ["search", "export"])
      expect(await warnedOf([command, filter])).toEqual(types.slice(4));
    expect(await warnedOf(create, tenant.token)).toEqual(types.slice(1));
    expect(await warnedOf([...update, "--tenant", tenant.id])).toEqual(types.slice(1));
  });

  test("gets a warning about a path that recent events of the filter's types have as another JSON type", async () => {
    const tenant = await createSubscriber(fixture);
    const json = { datacontenttype: "application/json" };
    await publish({ ...json, type: PUBLIC, tenant: tenant.id }, '{"taxCents":"250"}');
    await publish({ ...json, type: PUBLIC }, '{"taxCents":250}');
    await publish({ ...json, type: PRIVATE }, '{"taxCents":250}');
    const warningOf = async (words: string, filter: string, token?: string) => {
      const { code, stderr } = await weir(["subscriptions", ...words.split(" "), "--filter", filter], token);
      expect(code).toBe(0);
      return /Recent events have (.*)/.exec(stderr)?.[1];
    };
    const filter = `type = ${PUBLIC} data.taxCents > 100`;
    const corrected = `type = "${PUBLIC}" AND number(data.taxCents) > 100`;
    const warning = `data.taxCents as text, not as a number. This filter reads them: ${corrected}`;

    expect(await warningOf("create tax --pull", filter, tenant.token)).toBe(warning);
    expect(await warningOf("update tax", corrected, tenant.token)).toBeUndefined();
    expect(await warningOf(`update tax --tenant ${tenant.id}`, filter)).toBe(warning);
    expect(await warningOf("create tax --pull", filter)).toContain("both as text and as a number");
    expect(await warningOf("update tax", `NOT (type != ${PRIVATE} OR data.taxCents < 1)`)).toBeUndefined();
    expect(await warningOf("update tax", `NOT (type != ${PUBLIC} OR data.taxCents < 1)`)).toBeDefined();
  });
});
