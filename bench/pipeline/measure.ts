import { setTimeout as sleep } from "node:timers/promises";

import { Pool } from "undici";

import { WEIR_SOURCE } from "#core/own-events.ts";

import type { LoadOptions, LoadReport } from "../ingest/load-task.ts";
import { requestBytes } from "../ingest/requests.ts";
import { runClient } from "../support/child-task.ts";
import { peakMebibytes } from "../support/process-usage.ts";
import { cpuSince, type Installation } from "../support/installation.ts";
import { BATCH_EVENTS, type Load } from "./load.ts";

const BATCH_CONNECTIONS = 4;
const SINGLE_CONNECTIONS = 32;
const BATCH = { path: "/v1/events:batchCreate", contentType: "application/cloudevents-batch+json" } as const;
const SINGLE = { path: "/v1/events", contentType: "application/cloudevents+json" } as const;

/** The events that are stored, including those that Weir has published itself. */
export const STORED: string = "select coalesce(sum(next_offset), 0) from consumer.checkpoint";
/** The events that are in the rollups or in a row group, whichever are fewer. */
export const SUMMARISED: string =
  "select coalesce(sum(least(next_offset, grouped_offset)), 0) from events.rollup_era";
/** The stored events that are not {@link SUMMARISED} yet. */
export const UNSUMMARISED: string = `select (${STORED}) - (${SUMMARISED})`;
/** Workers leave fewer events than this ungrouped. */
const SUMMARISED_WITHIN = 2_048;
const MAX_WAIT_MS = 600_000;

type Bodies = readonly Uint8Array[] | AsyncGenerator<Uint8Array>;

/** What storing a load took. */
export interface Stored {
  /** Events per second, from the first request until the last event can be searched. */
  readonly searchable: number;
  /** Events per second, until the store's background work has caught up as well. */
  readonly summarised: number;
  /** CPU microseconds per event, by process. */
  readonly cpu: Readonly<Record<string, number>>;
  /** Peak resident memory in MiB. */
  readonly memory: Readonly<Record<"server" | "workers", number>>;
  readonly bytesPerEvent: number;
}

/** What differs between the stores. */
export interface Store {
  /** Makes the stored events searchable. */
  refresh(): Promise<void>;
  /** Whether the background work that storing causes is done. */
  hasCaughtUp(): Promise<boolean>;
  /** The number of events, and the bytes that the store has outside PostgreSQL. */
  size(): Promise<{ readonly events: number; readonly bytes: number }>;
}

/** The default store. */
export function postgresStore(weir: Installation): Store {
  return {
    refresh: async () => {},
    hasCaughtUp: async () => (await weir.count(UNSUMMARISED)) < SUMMARISED_WITHIN,
    size: async () => ({ events: await weir.count("select count(*) from events.event"), bytes: 0 }),
  };
}

/** Sends the load as fast as it is accepted, and waits until all of it is stored. */
export async function measureStoring(
  weir: Installation,
  load: Omit<Load, "single">,
  store: Store = postgresStore(weir),
): Promise<Stored> {
  const before =
    (await weir.count(STORED)) - (await countOwn(weir, store)) + load.warmUp.length * BATCH_EVENTS;
  const events = load.batches.length * BATCH_EVENTS;
  // Asking costs PostgreSQL CPU time, so a longer run asks less often.
  const until = (condition: () => Promise<boolean>): Promise<void> =>
    poll(condition, Math.max(25, events / 500));
  /** Returns when the events became searchable. */
  async function untilStored(count: number): Promise<number> {
    let searchableAt = 0;
    await until(async () => {
      const stored = await weir.count(STORED);
      if (stored < count) return false;
      await store.refresh();
      searchableAt = performance.now();
      return stored - (await countOwn(weir, store)) >= count;
    });
    return searchableAt;
  }
  await postBatches(weir, load.warmUp);
  await untilStored(before);
  const cpuBefore = weir.cpuSeconds();
  const began = performance.now();
  const rate = (at: number): number => (events * 1000) / (at - began);
  await postBatches(weir, load.batches);
  const searchable = rate(await untilStored(before + events));
  await until(() => store.hasCaughtUp());
  const summarised = rate(performance.now());
  const cpu = Object.entries(cpuSince(weir, cpuBefore)).map(([name, seconds]): [string, number] => [
    name,
    (seconds * 1e6) / events,
  ]);
  const { events: rows, bytes } = await sizeWithoutOwn(weir, store);
  if (rows !== before + events)
    throw new Error(`${before + events} events were sent, but ${rows} are stored.`);
  return {
    searchable,
    summarised,
    cpu: Object.fromEntries(cpu),
    memory: { server: peakMebibytes(weir.server.pid), workers: peakMebibytes(weir.workers.pid) },
    bytesPerEvent: (bytes + (await weir.count("select pg_database_size(current_database())"))) / rows,
  };
}

/** Counts the events that Weir has published itself, such as an alert about the backlog. */
async function countOwn({ clients }: Installation, store: Store): Promise<number> {
  await store.refresh();
  const { events } = await clients.search.searchEvents({
    filter: `source = "${WEIR_SOURCE}"`,
    pageSize: 500,
  });
  return events.length;
}

async function sizeWithoutOwn(weir: Installation, store: Store): ReturnType<Store["size"]> {
  const own = await countOwn(weir, store);
  const { events, bytes } = await store.size();
  return (await countOwn(weir, store)) === own
    ? { events: events - own, bytes }
    : sizeWithoutOwn(weir, store);
}

/** Ingest alone, in events per second and the server's CPU microseconds per event. */
export type Accepted = Readonly<Record<"batch" | "single", { readonly rate: number; readonly cpu: number }>>;

/** Stops the workers, and measures how fast the server accepts events. */
export async function measureIngest(weir: Installation, load: Load, seconds: number): Promise<Accepted> {
  await weir.workers.stop();
  const measure = async (
    request: string,
    connections: number,
    events: number,
  ): Promise<Accepted["batch"]> => {
    const options: LoadOptions = {
      port: weir.port,
      request,
      connections,
      warmupSeconds: seconds / 2,
      seconds,
    };
    const { result, watchedCpu } = await runClient<LoadReport>("ingest/load-task.ts", options, [
      weir.server.pid,
    ]);
    const rate = result.perSecond * events;
    return { rate, cpu: (watchedCpu! * 1e6) / (rate * seconds) };
  };
  const { token } = weir;
  return {
    batch: await measure(
      requestBytes({ ...BATCH, token, body: load.batches[0]! }),
      BATCH_CONNECTIONS,
      BATCH_EVENTS,
    ),
    single: await measure(requestBytes({ ...SINGLE, token, body: load.single }), SINGLE_CONNECTIONS, 1),
  };
}

/** Posts batches as fast as they come and are accepted. */
export function postBatches(weir: Installation, bodies: Bodies): Promise<void> {
  return send(weir, bodies, BATCH, BATCH_CONNECTIONS);
}

/** Posts each event in a request of its own, as fast as they are accepted. */
export function postSingles(weir: Installation, bodies: readonly Uint8Array[]): Promise<void> {
  return send(weir, bodies, SINGLE, SINGLE_CONNECTIONS);
}

/** Waits until the workers have stored this many records since the installation began. */
export function untilRecordsStored(weir: Installation, count: number): Promise<void> {
  return poll(async () => (await weir.count(STORED)) >= count, 25);
}

async function send(
  { port, token }: Installation,
  bodies: Bodies,
  { path, contentType }: typeof BATCH | typeof SINGLE,
  connections: number,
): Promise<void> {
  const pool = new Pool(`http://127.0.0.1:${port}`, { connections });
  const headers = { authorization: `Bearer ${token}`, "content-type": contentType };
  const remaining = "next" in bodies ? bodies : bodies.values();
  const sendRemaining = async (): Promise<void> => {
    for await (const body of remaining) {
      const response = await pool.request({ method: "POST", path, headers, body });
      if (response.statusCode !== 200)
        throw new Error(`The server returned ${response.statusCode}: ${await response.body.text()}`);
      await response.body.dump();
    }
  };
  await Promise.all(Array.from({ length: connections }, sendRemaining));
  await pool.close();
}

/** Waits for a condition. Rejects after ten minutes. */
export async function poll(condition: () => Promise<boolean>, everyMs: number): Promise<void> {
  const deadline = Date.now() + MAX_WAIT_MS;
  while (!(await condition())) {
    if (Date.now() > deadline) throw new Error("The workers did not catch up within ten minutes.");
    await sleep(everyMs);
  }
}
