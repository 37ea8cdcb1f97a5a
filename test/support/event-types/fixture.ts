import { afterAll, beforeAll } from "vitest";

import { type EventType, formatEventTypeName } from "../../../sdk/event-types.ts";
import { cloudEvent, createWeirClient, Stage, type WeirClient, weirErrorOf } from "../../../sdk/index.ts";
import { type Run, runInProcess } from "../cli/command.ts";
import { untilConsuming } from "../sdk/running-consumer.ts";
import { startWeir, type Weir } from "../weir.ts";

export type Changes = Partial<Omit<EventType, "$typeName" | "$unknown">>;

/** A Weir with workers, shared by the tests of one file. */
export interface Fixture {
  readonly weir: Weir;
  readonly client: WeirClient;
  /** Runs `weir types` with these arguments. */
  types(this: void, ...args: readonly string[]): Promise<Run>;
  /** Updates a type. `paths` is the update mask. */
  update(this: void, type: string, changes: Changes, ...paths: string[]): Promise<EventType>;
  /** Validates an event of this type and payload. */
  validate(this: void, type: string, data: object): ReturnType<WeirClient["ingest"]["validateEvent"]>;
}

/** Starts a Weir for the tests of the calling file. */
export function useFixture(env: Readonly<Record<string, string>> = {}): Fixture {
  let [weir, client, token] = [] as unknown as [Weir, WeirClient, string];
  beforeAll(async () => {
    weir = await startWeir({ workers: true, env });
    token = await weir.token();
    client = createWeirClient({ baseUrl: weir.baseUrl, token, timeoutMs: 60_000 });
    await untilConsuming(weir);
  }, 120_000);
  afterAll(() => weir[Symbol.asyncDispose]());
  return {
    get weir() {
      return weir;
    },
    get client() {
      return client;
    },
    types: (...args) => runInProcess(["types", ...args, "--url", weir.baseUrl, "--token", token]),
    async update(type, changes, ...paths) {
      const request = { eventType: { name: formatEventTypeName(type), ...changes }, updateMask: { paths } };
      return (await client.eventTypes.updateEventType(request)).eventType!;
    },
    validate: (type, data) =>
      client.ingest.validateEvent({
        event: cloudEvent({ id: "1", source: "/", type, time: new Date(), data }),
      }),
  };
}

/** The error of a call, or undefined if it succeeds. */
export function failure(call: Promise<unknown>): Promise<ReturnType<typeof weirErrorOf> | undefined> {
  return call.then(() => undefined, weirErrorOf);
}

let nextId = 0;

/** Stores an event for each payload, the first being the oldest, and returns their names. */
export async function store(
  client: WeirClient,
  type: string,
  payloads: readonly (object | string | undefined)[],
  endMs: number = Date.now(),
): Promise<string[]> {
  const events = payloads.map((data, index) =>
    cloudEvent({
      id: String(nextId++),
      source: "/types",
      type,
      time: new Date(endMs - payloads.length + index),
      data,
    }),
  );
  const names = [];
  for (let start = 0; start < events.length; start += 250) {
    const request = { events: events.slice(start, start + 250), waitFor: Stage.STORED };
    for (const { outcome } of (await client.ingest.batchCreateEvents(request)).results) {
      if (outcome.case !== "receipt" || outcome.value.stage !== Stage.STORED) throw new Error("Not stored.");
      names.push(outcome.value.name);
    }
  }
  return names;
}
