import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "vitest";

import { DesiredState } from "#gen/weir/admin/v1/consumer_pb.ts";
import { DeadLetterState, RedriveState } from "#gen/weir/admin/v1/dead_letter_pb.ts";

import { createWeirTailClient } from "../../../sdk/tail.ts";
import { startCommand } from "../../support/cli/command.ts";
import { isAtLeast } from "../../support/programs/released.ts";
import { POISON, publish } from "../../support/server/poison.ts";
import { type Weir } from "../../support/weir.ts";
import { type Api, event, eventName, idsOf, stationsOf, store } from "./api.ts";
import { eventually, type Kind } from "./kind.ts";

const PAYLOADS = {
  json: { datacontenttype: "application/json", data: '{"total": 12345678901234567890, "note": "café"}' },
  binary: { datacontenttype: "application/octet-stream", data: Uint8Array.of(0, 255, 1) },
  empty: {},
};
const OWN = 'source = "/events"';

export const events: Kind = {
  name: "events and a page token",
  since: "0.1.0",
  async write({ api: old }) {
    for (const [id, payload] of Object.entries(PAYLOADS)) await store(old, "events", id, payload);
    const page = { filter: OWN, pageSize: 2 };
    const { nextPageToken: pageToken } = await old.search.searchEvents(page);
    const { events: rest } = await old.search.searchEvents({ ...page, pageToken });
    return async ({ api }) => {
      expect(rest).toHaveLength(1);
      expect((await api.search.searchEvents({ ...page, pageToken })).events).toMatchObject(rest);
      expect(await idsOf(api, "café data.total > 1")).toEqual(["json"]);
    };
  },
  read: async ({ search }) => [
    (await search.searchEvents({})).events,
    await Promise.all(Object.keys(PAYLOADS).map((id) => search.getEvent({ name: eventName("events", id) }))),
  ],
};

export const idempotencyKeys: Kind = {
  name: "an idempotency key",
  since: "0.5.0",
  async write({ api: old }) {
    const keyed = { extensions: { weiridempotencykey: "order-17-paid" } };
    await store(old, "keyed", "first", keyed);
    return async ({ api }) => {
      await store(api, "keyed", "second", keyed);
      expect(await idsOf(api, 'source = "/keyed"')).toEqual(["first"]);
    };
  },
};

export const causes: Kind = {
  name: "an event's cause",
  since: "0.7.0",
  async write({ api: old }) {
    const causedBy = (id: string) => ({ extensions: { causationid: id, weircausationsource: "/chain" } });
    await store(old, "chain", "order");
    await store(old, "chain", "invoice", causedBy("order"));
    return async ({ api }) => {
      await store(api, "chain", "payment", causedBy("invoice"));
      const chain = await api.search.getEventChain({ name: eventName("chain", "invoice") });
      expect(chain.events.map((link) => link.event!.cloudEvent!.id)).toEqual(["order", "invoice", "payment"]);
    };
  },
};

export const resumeFile: Kind = {
  name: "the resume file of `weir send`",
  since: "0.1.0",
  async write({ weir: oldWeir, installation: { released } }) {
    const envOf = async (weir: Weir) => ({ WEIR_URL: weir.baseUrl, WEIR_TOKEN: await weir.token() });
    const file = join(released.root, "events.jsonl");
    const line = { specversion: "1.0", id: "sent", source: "/file", type: "t", time: new Date() };
    writeFileSync(file, `${JSON.stringify(line)}\n`);
    await released.run("cli/weir.mjs", ["send", file], await envOf(oldWeir));
    return async ({ api, weir }) => {
      const { code } = await startCommand(["send", file], { cwd: released.root, env: await envOf(weir) })
        .ended;
      await store(api, "file", "after-send");
      await eventually(() => idsOf(api, 'source = "/file"')).toEqual(["after-send", "sent"]);
      const stations = await stationsOf(api, eventName("file", "sent"));
      expect([code, stations.filter((station) => station === "accepted").length]).toEqual([0, 1]);
    };
  },
};

const lettersOf = async (api: Api) => (await api.deadLetters.listDeadLetters({})).deadLetters;

export const deadLetters: Kind = {
  name: "dead letters, a dismissal and a redrive",
  since: "0.1.0",
  async write({ api: old, installation, version }) {
    await publish(installation, POISON);
    await eventually(() => lettersOf(old)).toHaveLength(3);
    const [first, second] = (await lettersOf(old)).map(({ name }) => name);
    const dismiss = (api: Api, name: string) =>
      api.deadLetters.resolveDeadLetters({ names: [name], note: "Not ours", dryRun: false });
    const canDismiss = isAtLeast(version, "0.2.0");
    if (canDismiss) await dismiss(old, first!);
    // It matches no dead letter, because a replay would add another.
    const { redrive } = await old.deadLetters.startRedrive({ filter: 'type = "none"', dryRun: false });
    await eventually(
      async () => (await old.deadLetters.getRedrive({ name: redrive!.name })).redrive!.state,
    ).toEqual(RedriveState.COMPLETED);
    return async ({ api }) => {
      await dismiss(api, second!);
      const { DISMISSED, UNRESOLVED } = DeadLetterState;
      expect((await lettersOf(api)).map(({ state }) => state)).toEqual([
        canDismiss ? DISMISSED : UNRESOLVED,
        DISMISSED,
        UNRESOLVED,
      ]);
    };
  },
  read: async (api) => [
    await Promise.all((await lettersOf(api)).map(({ name }) => readLetter(api, name))),
    await api.deadLetters.listRedrives({}),
  ],
};

/** Leaves out `expire_time`, which releases up to 0.12.0 computed and never stored. */
async function readLetter({ deadLetters }: Api, name: string): Promise<object> {
  const response = await deadLetters.getDeadLetter({ name });
  Reflect.deleteProperty(response.deadLetter!, "expireTime");
  return response;
}

/** The ids of the events that the release acknowledges and does not store, batch by batch. */
const BATCHES = [1, 3, 100].map((size) => Array.from({ length: size }, (_, at) => `backlog-${size}-${at}`));

/** The id and payload of each stored event of the backlog. */
async function storedBacklog({ search }: Api): Promise<string[][]> {
  const pages = await Array.fromAsync(search.exportEvents({ filter: 'id = "backlog-*"' }));
  return pages
    .flatMap((page) => page.events)
    .map(({ cloudEvent }) => [cloudEvent!.id, Buffer.from(cloudEvent!.data.value as string).toString()]);
}

export const backlog: Kind = {
  name: "a paused consumer, its backlog and a tail's cursor",
  since: "0.1.0",
  async write({ api: old, sdk, weir: oldWeir }) {
    const tail = sdk
      .createWeirTailClient({ baseUrl: oldWeir.baseUrl, token: await oldWeir.token() })
      .tail({ filter: OWN, last: 1 });
    let cursor = "";
    for await (const _ of tail) {
      cursor = tail.cursor!;
      break;
    }
    const consumer = { name: `consumers/${oldWeir.group}` };
    await old.consumers.pauseConsumer(consumer);
    await old.ingest.createEvent({ event: event("events", "while-paused") });
    for (const ids of BATCHES)
      await old.ingest.batchCreateEvents({
        events: ids.map((id) => event("events", id, { datacontenttype: "text/plain", data: `café ${id}` })),
      });
    return async ({ api, weir }) => {
      expect((await api.consumers.getConsumer(consumer)).consumer!.desiredState).toBe(DesiredState.PAUSED);
      expect(await storedBacklog(api)).toEqual([]);
      await api.consumers.resumeConsumer(consumer);

      const next = createWeirTailClient({ baseUrl: weir.baseUrl, token: await weir.token() })
        .tail({ filter: OWN, cursor, signal: AbortSignal.timeout(60_000) })
        [Symbol.asyncIterator]();
      expect((await next.next()).value.cloudEvent.id).toBe("while-paused");
      await next.return?.();

      const expected = BATCHES.flat().map((id) => [id, `café ${id}`]);
      await eventually(() => storedBacklog(api)).toHaveLength(expected.length);
      expect(await storedBacklog(api)).toEqual(expect.arrayContaining(expected));
    };
  },
};
