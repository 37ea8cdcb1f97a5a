import { timestampFromDate } from "@bufbuild/protobuf/wkt";
import * as fc from "fast-check";
import { afterAll, beforeAll, describe, expect, test } from "vitest";

import { formatEventName } from "#core/event-name.ts";
import { type Event, Stage } from "#gen/weir/v1/event_pb.ts";
import { type TailBatch } from "#gen/weir/v1/tail_pb.ts";

import { weirErrorOf } from "../../sdk/rpc/error.ts";
import { runWithEnv } from "../support/cli/command.ts";
import { type Clients, createClients, rejectionOf } from "../support/server/clients.ts";
import { sql } from "../support/server/poison.ts";
import { type Sketch, sketch, toMessage, toStructured } from "../support/server/events.ts";
import { createTenantClients } from "../support/tenants.ts";
import {
  type Installation,
  openTail,
  startInstallation,
  type Tail,
} from "../support/server/tenant-installation.ts";

const PUBLIC_TYPES = ["paid", "sent"];

/** `alone` only ever gets events that the tenant hooli sees. */
let shared: Installation;
let alone: Installation;
beforeAll(async () => {
  [shared, alone] = await Promise.all([startInstallation(PUBLIC_TYPES), startInstallation(PUBLIC_TYPES)]);
});
afterAll(() => Promise.all([shared, alone].map(async (each) => each[Symbol.asyncDispose]())));

const nameOf = ({ attributes }: Sketch): string => formatEventName(attributes["source"]!, attributes["id"]!);
const namesOf = (messages: readonly { readonly events: readonly Event[] }[]): string[] =>
  messages.flatMap(({ events }) => events.map(({ name }) => name));

test("a tenant's answers are the same whether or not other events exist", async () => {
  const ids = ["a", "b", "c", "d", "e", "f"];
  const events = fc.array(
    fc.record({
      tenant: fc.constantFrom("hooli", "hooli", "hooli", "Hooli", "hooli ", "globex", undefined),
      type: fc.constantFrom(...PUBLIC_TYPES, "private"),
      id: fc.constantFrom(...ids),
      subject: fc.constantFrom("x", "y", undefined),
      severitytext: fc.constantFrom("INFO", "ERROR", undefined),
    }),
    { minLength: 10, maxLength: 30 },
  );
  const filters = fc
    .array(
      fc.constantFrom(
        "type = private",
        "type = paid",
        "ext.tenant = globex",
        "NOT ext.tenant = hooli",
        "subject = x",
        "globex",
        "data.n > 20",
      ),
      { minLength: 1, maxLength: 2 },
    )
    .map((conditions) => conditions.join(" OR "));
  const start = Date.now() - 3_600_000;
  let [published, seen] = [0, 0];
  await fc.assert(
    fc.property(events, filters, async (drawn, filter) => {
      // Names are shared, but times are not, so no identities collide.
      const all = [...drawn, { tenant: "hooli", type: "paid", id: "last" }].map((each) => {
        const time = new Date(start + 1_000 * published++).toISOString();
        const attributes = { ...each, time, partitionkey: each.id, datacontenttype: "application/json" };
        return sketch(attributes, `{"n": ${published}}`);
      });
      const own = all.filter(({ attributes: { tenant, type } }) => tenant === "hooli" && type !== "private");
      seen += own.length;
      const answersOf = async ({ weir, publish }: Installation, sent: readonly Sketch[]) => {
        const clients = await createTenantClients(weir, "hooli");
        using tail = await openTail(clients, { withData: true });
        await publish(...sent);
        // Partitions are interleaved by timing.
        const tailed = (await tail.take(own.length)).map(comparable).toSorted();
        const first = await clients.search.searchEvents({ pageSize: 2, withPreview: true });
        expect(first.total?.count).toBe(BigInt(seen));
        const calls = [
          clients.search.searchEvents({ pageSize: 2, pageToken: first.nextPageToken }),
          clients.search.searchEvents({ filter, orderBy: "time" }),
          Array.fromAsync(clients.search.exportEvents({ filter })),
          clients.eventTypes.listEventTypes({}),
          clients.eventTypes.getEventType({ name: "eventTypes/private" }),
          ...ids.flatMap((id) => {
            const name = formatEventName("/test/server", id);
            const { getEvent, getEventJourney, waitForEvent } = clients.search;
            return [getEvent({ name }), getEventJourney({ name }), waitForEvent({ name, timeout: {} })];
          }),
        ];
        return [...tailed, ...[first, ...(await Promise.allSettled(calls))].map(comparable)];
      };
      const [withOthers, without] = await Promise.all([answersOf(shared, all), answersOf(alone, own)]);
      expect(withOthers).toEqual(without);
    }),
    { numRuns: 6, endOnFailure: true },
  );
}, 180_000);

/** An answer as text, with only the length of opaque tokens, and without the times of accepting, storing and searching. */
function comparable(answer: unknown): string {
  return JSON.stringify(answer, function (this: object, name, value: unknown) {
    if (name === "receiveTime" || name === "searchTime" || (name === "time" && "station" in this))
      return undefined;
    if (["nextPageToken", "cursor", "etag"].includes(name)) return String(value).length;
    if (value instanceof Error) return [value.message, weirErrorOf(value)?.metadata];
    return typeof value === "bigint" ? String(value) : value;
  });
}

describe("a tenant", () => {
  const ofAcme = (source: string, more: Record<string, string> = {}): Sketch =>
    sketch({ source, tenant: "acme", type: "paid", ...more });

  test("owns an event whose extension is a JSON number or boolean with its id's text", async () => {
    const { weir, operator } = shared;
    for (const tenant of ["42", "true"]) {
      const event = sketch({ tenant, type: "paid" });
      const { headers, body } = toStructured(event);
      await fetch(`${weir.baseUrl}/v1/events`, {
        method: "POST",
        headers: { ...headers, authorization: `Bearer ${await weir.token()}` },
        body: body.replace(`"tenant":"${tenant}"`, `"tenant":${tenant}`),
      });
      await operator.search.waitForEvent({ name: nameOf(event), timeout: { seconds: 50n } });
      const { search } = await createTenantClients(weir, tenant);
      expect(namesOf([await search.searchEvents({})])).toEqual([nameOf(event)]);
    }
  });

  test("is shown no position or principal, and cannot ask about one", async () => {
    const { acme, publish } = shared;
    const [event, filter] = [ofAcme("/hidden"), 'source = "/hidden"'];
    const name = nameOf(event);
    await publish(event);
    using tail = await openTail(acme, { filter, start: { case: "last", value: 1 } });
    for (const answer of [
      await acme.search.searchEvents({ filter }),
      await acme.search.getEvent({ name }),
      await acme.search.getEventJourney({ name }),
      await acme.search.getEventChain({ name }),
      await Array.fromAsync(acme.search.exportEvents({ filter })),
      await tail.take(1),
    ]) {
      expect(comparable(answer)).toContain(name);
      expect(comparable(answer)).not.toMatch(/alice|position/);
    }
    for (const hidden of ["offset > 5", "NOT partition = 1", "principal:*"]) {
      expect(await rejectionOf(acme.search.searchEvents({ filter: hidden }))).toMatchObject({
        reason: "INVALID_FILTER",
      });
      expect(await rejectionOf(openTail(acme, { filter: hidden }))).toMatchObject({
        reason: "INVALID_FILTER",
      });
    }
    const position = { topic: shared.weir.topic };
    expect(await rejectionOf(acme.search.getEventJourney({ name, position }))).toMatchObject({
      violations: [{ field: "position" }],
    });
  });

  test("is told of its own deliveries, but not of the operator's, conflicts or dead letters", async () => {
    const { weir, operator, acme, publish } = shared;
    const subscription = { filter: 'source = "/journey"', destination: { case: "pull", value: {} } } as const;
    await operator.subscriptions.createSubscription({ subscriptionId: "audit", subscription });
    await acme.subscriptions.createSubscription({ subscriptionId: "own", subscription });
    const event = ofAcme("/journey");
    const name = nameOf(event);
    const conflict = sketch({ ...event.attributes, tenant: "globex" });
    await operator.ingest.batchCreateEvents({ events: [event, conflict].map(toMessage) });
    // A conflict never counts as stored, so wait for the next event of its partition.
    await publish(ofAcme("/journey"));
    const stationsOf = async ({ search }: Clients) =>
      (await search.getEventJourney({ name })).stations.map(({ station }) => station);
    const delivery: unknown = expect.stringMatching("^tenants/acme/subscriptions/own/deliveries/");
    expect(
      (await stationsOf(operator))
        .map((station) => String(station.case))
        .toSorted()
        .join(" "),
    ).toBe("accepted accepted deadLettered delivery delivery duplicate fannedOut stored");
    expect(await stationsOf(acme)).toMatchObject([
      { case: "accepted" },
      { case: "stored" },
      { value: { deliveryCount: 1 } },
      { value: { name: delivery } },
    ]);
    expect((await acme.search.getEventChain({ name })).events).toMatchObject([
      { deliveries: [{ name: delivery }] },
    ]);
    expect(await acme.search.waitForEvent({ name })).toMatchObject({
      stage: Stage.STORED,
      deliveries: [delivery],
    });

    await sql(
      weir,
      `insert into consumer.dead_letter (time, record_time, "offset", partition, attempt, group_id, topic, letter_topic, reason, detail, source, id)
      select now(), now(), 0, 9, 0, group_id, topic, 'other', 'UNPERSISTABLE', '', '/journey', 'bad' from consumer.checkpoint where topic = $1 limit 1`,
      [weir.topic],
    );
    const bad = { name: formatEventName("/journey", "bad"), timeout: {} };
    expect((await operator.search.waitForEvent(bad)).stage).toBe(Stage.DEAD_LETTERED);
    expect((await acme.search.waitForEvent(bad)).stage).toBe(Stage.UNSPECIFIED);
  });

  test("waits for its own event, not for another tenant's with the same name", async () => {
    const { acme, publish } = shared;
    const at = (ms: number, tenant: string) =>
      ofAcme("/wait", { id: "x", tenant, time: new Date(Date.now() - ms).toISOString() });
    const [others, own] = [at(2_000, "globex"), at(1_000, "acme")];
    const name = nameOf(own);
    const time = timestampFromDate(new Date(others.attributes["time"]!));
    const forOwn = acme.search.waitForEvent({ name, timeout: { seconds: 50n } });
    const forOthers = acme.search.waitForEvent({ name, time, timeout: { seconds: 1n } });
    await publish(others);
    expect((await forOthers).stage).toBe(Stage.UNSPECIFIED);
    await publish(own);
    expect((await forOwn).stage).toBe(Stage.STORED);
  });

  test("sees a type's history while it is public, and an open tail follows the change", async () => {
    const { operator, acme, publish, setPublic } = shared;
    const filter = 'source = "/types"';
    const [old, shown, hidden, last] = ["beta", "beta", "beta", "paid"].map((type) =>
      ofAcme("/types", { type }),
    );
    const found = async () => namesOf([await acme.search.searchEvents({ filter })]);
    const listed = async () => (await acme.eventTypes.listEventTypes({})).eventTypes.map(({ type }) => type);
    await publish(old!);
    // The operator's tail has the same filter, and shares what the server has read.
    using _ = await openTail(operator, { filter });
    using tail = await openTail(acme, { filter });
    expect(await found()).toEqual([]);

    await setPublic("beta", true);
    expect([await found(), await listed()]).toEqual([[nameOf(old!)], ["beta", ...PUBLIC_TYPES]]);
    expect((await acme.eventTypes.getEventType({ name: "eventTypes/beta" })).eventType?.recentCount).toBe(0n);
    await publish(shown!);
    expect(namesOf(await tail.take(1))).toEqual([nameOf(shown!)]);

    await setPublic("beta", false);
    expect([await found(), await listed()]).toEqual([[], PUBLIC_TYPES]);
    expect(await rejectionOf(acme.eventTypes.getEventType({ name: "eventTypes/beta" }))).toMatchObject({
      reason: "EVENT_TYPE_NOT_FOUND",
    });
    await publish(hidden!, last!);
    expect(namesOf(await tail.take(1))).toEqual([nameOf(last!)]);
  });

  test("sees a type only after someone with events.read has made it public", async () => {
    const { weir } = shared;
    const { eventTypes } = createClients(weir.baseUrl, await weir.token({ scope: "types.write" }));
    const publicly = (type: string) =>
      eventTypes.updateEventType({ eventType: { name: `eventTypes/${type}`, public: true } });
    expect(await rejectionOf(publicly("private"))).toMatchObject({
      reason: "SCOPE_MISSING",
      metadata: { scope: "events.read" },
    });
    expect((await publicly("paid")).eventType?.public).toBe(true);
  });

  test("resumes from its cursors and page tokens after a restart and with a new token, and nobody else can", async () => {
    const { weir, operator, acme, publish } = shared;
    const events = [3, 2, 1].map((seconds) =>
      ofAcme("/resume", { time: new Date(Date.now() - seconds * 1_000).toISOString() }),
    );
    const query = { filter: 'source = "/resume"', orderBy: "time", pageSize: 1 };
    const tail = await openTail(acme, query);
    await publish(...events);
    const [{ cursor }] = (await tail.take(1)) as [TailBatch];
    tail[Symbol.dispose]();
    const { nextPageToken: pageToken } = await acme.search.searchEvents(query);
    const { nextPageToken: typesToken } = await acme.eventTypes.listEventTypes({ pageSize: 1 });
    const resume = { filter: query.filter, start: { case: "cursor", value: cursor } } as const;
    for (const other of [operator, await createTenantClients(weir, "globex")]) {
      expect((await rejectionOf(other.search.searchEvents({ ...query, pageToken }))).reason).toBe(
        "INVALID_PAGE_TOKEN",
      );
      expect((await rejectionOf(openTail(other, resume))).reason).toBe("INVALID_CURSOR");
    }

    await weir.restartServer();
    const renewed = await createTenantClients(weir, "acme");
    const rest = events.slice(1).map(nameOf);
    using resumed = await openTail(renewed, resume);
    expect(namesOf(await resumed.take(2))).toEqual(rest);
    expect(namesOf(await Array.fromAsync(renewed.search.exportEvents({ ...query, pageToken })))).toEqual(
      rest,
    );
    const { eventTypes } = await renewed.eventTypes.listEventTypes({ pageToken: typesToken });
    expect(eventTypes.map(({ type }) => type)).toEqual(["sent"]);
  });
});

describe("a reader of some types", () => {
  const scope = "events.read:order.* events.read:refund";
  const filter = 'source = "/narrow"';
  const events = ["salary", "order.paid", "order", "refund", "refunded", "order.sent"].map((type, at) => {
    const time = new Date(Date.now() - 60_000 + 1_000 * at).toISOString();
    return sketch({ source: "/narrow", type, subject: type, partitionkey: "one", time });
  });
  const visible = events.filter((_, at) => at % 2 === 1).map(nameOf);
  let token: string;
  let narrow: Clients;
  beforeAll(async () => {
    token = await shared.weir.token({ scope });
    narrow = createClients(shared.weir.baseUrl, token);
  });

  async function untilLast(tail: Tail): Promise<readonly string[]> {
    const names: string[] = [];
    while (!names.includes(visible.at(-1)!)) names.push(...namesOf(await tail.take(1)));
    return names;
  }

  test("follows only those, beside a wide tail with the same filter and from its cursor", async () => {
    let cursor: string;
    {
      using before = await openTail(narrow, { filter });
      using wide = await openTail(shared.operator, { filter });
      using after = await openTail(narrow, { filter });
      ({ cursor } = wide);
      await shared.publish(...events);
      expect(await Promise.all([before, wide, after].map(untilLast))).toEqual([
        visible,
        events.map(nameOf),
        visible,
      ]);
    }
    using resumed = await openTail(narrow, { filter, start: { case: "cursor", value: cursor } });
    expect(await untilLast(resumed)).toEqual(visible);
    using last = await openTail(narrow, { start: { case: "last", value: 2 } });
    expect(await untilLast(last)).toEqual(visible.slice(1));
    // The server has restarted since the first events, so this tail reads from the store.
    using all = await openTail(narrow, {
      start: { case: "fromTime", value: timestampFromDate(new Date(0)) },
    });
    expect(await untilLast(all)).toEqual(visible);
  });

  test("finds no others in summaries, or with the page token of a wider token", async () => {
    const { facets, total } = await narrow.search.searchEvents({ filter: "type = salary" });
    expect(total?.count).toBe(0n);
    expect(facets.flatMap(({ values }) => values.map(({ value }) => value))).toEqual([
      "order.paid",
      "order.sent",
      "refund",
    ]);
    const request = { filter, orderBy: "time" };
    const { nextPageToken: pageToken } = await shared.operator.search.searchEvents({
      ...request,
      pageSize: 1,
    });
    expect(namesOf([await narrow.search.searchEvents({ ...request, pageToken })])).toEqual(visible);
    expect(namesOf(await Array.fromAsync(narrow.search.exportEvents({ ...request, pageToken })))).toEqual(
      visible,
    );
  });

  test("cannot tell an event of another type from a missing one", async () => {
    const request = { name: nameOf(events[0]!) };
    const [hidden, missing] = await Promise.allSettled(
      [narrow, alone.operator].map(({ search }) => search.getEvent(request)),
    );
    expect(comparable(hidden)).toBe(comparable(missing));
    expect((await narrow.search.getEvent({ name: visible[0]! })).event?.name).toBe(visible[0]);
  });

  test.each(["search", "export"])(
    "can use weir %s, which does not say which other types exist",
    async (command) => {
      const env = { WEIR_URL: shared.weir.baseUrl, WEIR_TOKEN: token };
      const { stdout, stderr } = await runWithEnv(env, [
        command,
        "type = refund OR type = salary OR type = unknown",
      ]);
      expect(stdout.trim().split("\n")).toEqual([expect.stringContaining('"refund"')]);
      expect(stderr).not.toMatch(/Warning|scope/);
    },
  );
});
