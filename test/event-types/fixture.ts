import { afterAll, beforeAll } from "vitest";

import { cloudEvent, createWeirClient, Stage, type WeirClient } from "../../sdk/index.ts";
import { type Run, runInProcess } from "../cli/command.ts";
import { untilConsuming } from "../sdk/running-consumer.ts";
import { startWeir, type Weir } from "../support/weir.ts";

/** A Weir with workers, shared by the tests of one file. */
export interface Fixture {
  readonly weir: Weir;
  readonly client: WeirClient;
  /** Runs `weir types` with these arguments. */
  types(this: void, ...args: readonly string[]): Promise<Run>;
}

/** Starts a Weir for the tests of the calling file. */
export function useFixture(): Fixture {
  let [weir, client, token] = [] as unknown as [Weir, WeirClient, string];
  beforeAll(async () => {
    weir = await startWeir({ workers: true });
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
  };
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
