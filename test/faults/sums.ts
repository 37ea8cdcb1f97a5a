import { setTimeout as sleep } from "node:timers/promises";

import { ErasureState } from "#gen/weir/admin/v1/erasure_pb.ts";

import { type CloudEvent, cloudEvent, createWeirClient } from "../../sdk/index.ts";
import { areGroupsBuilt, readGroupText } from "../support/event-store/row-groups.ts";
import { poll } from "../support/kills.ts";
import { openPool } from "../support/postgres/query.ts";
import { createClients } from "../support/server/clients.ts";
import { type Platform } from "./platform.ts";

// Runs beside the other events of a run on OpenSearch, and shares their batches and row groups. Each round publishes some
// readings, whose units count up from 1, and a person's event. Meanwhile other loops ask for the sum of the acknowledged
// readings, erase the people, and now and then discard all groups, as a restore does.

/** What the rounds have found. */
export interface SumsVerdict {
  /** How many sums were complete and right, how many were incomplete, and how many calls failed. */
  readonly right: number;
  readonly incomplete: number;
  readonly failed: number;
  /** The first sums that were too high, or complete and too low. */
  readonly wrong: readonly string[];
  readonly erasures: number;
  /** The first people whom a row group still had when their erasure had completed. */
  readonly unerased: readonly string[];
  readonly rebuilds: number;
}

/** Rounds that are running. */
export interface Sums extends AsyncDisposable {
  /** How many different events were acknowledged so far, and how many records they have taken. */
  readonly sent: { readonly events: number; readonly records: number };
  /** Ends the rounds, and waits for the last erasure. */
  stop(): Promise<SumsVerdict>;
  /** Whether the sum of all readings is complete and right. */
  isRight(): Promise<boolean>;
}

const READINGS = "/meters";
const PEOPLE = "/people";
const READINGS_PER_ROUND = 8;
const PAUSE_MS = 250;
/** The groups are discarded after they were found built this many times. */
const CHECKS_PER_REBUILD = 40;
/** A sum can wait seconds for storing, so several are asked for at once. */
const CONCURRENT_SUMS = 3;
const MAX_LISTED = 20;

/** Whether an event is one of the rounds'. */
export function isOfSums({ source }: { readonly source: string }): boolean {
  return source === READINGS || source === PEOPLE;
}

/** Starts the rounds. `timeOfEvents` gives the time of the other events that are being sent. */
export function startSums({ baseUrl, token, databaseUrl }: Platform, timeOfEvents: () => Date): Sums {
  const client = createWeirClient({ baseUrl, token, timeoutMs: 15_000 });
  const clients = createClients(baseUrl, token);
  const publisher = client.publisher({ timeoutMs: 600_000 });
  const pool = openPool(databaseUrl, 1);
  const sent = { events: 0, records: 0 };
  const counts = { right: 0, incomplete: 0, failed: 0, erasures: 0, rebuilds: 0 };
  const wrong: string[] = [];
  const unerased = new Set<string>();
  /** The rounds that are acknowledged. */
  let rounds = 0;
  let timesBuilt = 0;
  let repeated: readonly CloudEvent[] = [];
  /** It erases the people of the rounds before `round`. */
  let erasure: { readonly name: string; readonly round: number } | undefined;
  let isStopping = false;

  async function publish(): Promise<void> {
    const time = timeOfEvents();
    const readings = Array.from({ length: READINGS_PER_ROUND }, (_, at) => {
      const units = rounds * READINGS_PER_ROUND + at + 1;
      return cloudEvent({
        source: READINGS,
        id: String(units),
        type: "reading",
        subject: `meter-${at}`,
        time,
        data: { units },
      });
    });
    const name = `person-${rounds}.`;
    const person = cloudEvent({
      source: PEOPLE,
      id: String(rounds),
      type: "person",
      subject: name,
      time,
      data: { name, round: rounds },
    });
    const events = [...readings, person, ...repeated];
    await Promise.all(events.map((event) => publisher.publish(event)));
    sent.events += readings.length + 1;
    sent.records += events.length;
    repeated = readings.slice(0, 1);
    rounds += 1;
  }

  /** Asks for the sum of the readings that are acknowledged by now. */
  async function readSum(): Promise<{ sum: number; complete: boolean; expected: number }> {
    const last = rounds * READINGS_PER_ROUND;
    const filter = `source = "${READINGS}" data.units <= ${last}`;
    const { sum, complete } = await client.stats({ filter, sum: "data.units" });
    return { sum: Number(sum), complete, expected: (last * (last + 1)) / 2 };
  }

  async function checkSum(): Promise<void> {
    const { sum, complete, expected } = await readSum();
    const isWrong = sum > expected || (complete && sum < expected);
    if (!isWrong) counts[complete ? "right" : "incomplete"] += 1;
    else if (wrong.length < MAX_LISTED) wrong.push(`${sum} instead of ${expected}`);
  }

  /** Checks the erasure if it has completed, and returns whether none is running any more. */
  async function checkErasure(): Promise<boolean> {
    if (erasure === undefined) return true;
    const { state } = (await clients.erasures.getErasure({ name: erasure.name })).erasure!;
    if (state !== ErasureState.COMPLETED) return false;
    for (const [name, round] of (await readGroupText(pool)).matchAll(/person-(\d+)\./g))
      if (Number(round) < erasure.round && unerased.size < MAX_LISTED) unerased.add(name);
    counts.erasures += 1;
    erasure = undefined;
    return true;
  }

  async function erase(): Promise<void> {
    if (!(await checkErasure())) return;
    const round = rounds;
    const request = { filter: `source = "${PEOPLE}" data.round < ${round}`, reason: "faults", dryRun: false };
    erasure = { name: (await clients.erasures.startErasure(request)).erasure!.name, round };
  }

  async function discardIfDue(): Promise<void> {
    if (await areGroupsBuilt(pool)) timesBuilt += 1;
    if (timesBuilt < CHECKS_PER_REBUILD) return;
    await pool.query("delete from events.opensearch_grouping");
    timesBuilt = 0;
    counts.rebuilds += 1;
  }

  async function repeat(step: () => Promise<unknown>): Promise<void> {
    for (;;) {
      await step();
      if (isStopping) return;
      await sleep(PAUSE_MS);
    }
  }

  async function run(): Promise<void> {
    await publish();
    const checks = [erase, discardIfDue, ...Array.from({ length: CONCURRENT_SUMS }, () => checkSum)];
    // Any call can fail while a part is down. Only the publisher retries until it succeeds.
    const checking = checks.map((check) => repeat(() => check().catch(() => (counts.failed += 1))));
    await Promise.all([repeat(publish), ...checking]);
  }

  const running = run();
  // `stop` reports a failure.
  running.catch(() => {});
  return {
    sent,
    async stop() {
      isStopping = true;
      await running;
      await poll("the last erasure", async () => (await checkErasure().catch(() => false)) || undefined);
      return { ...counts, wrong, unerased: [...unerased] };
    },
    async isRight() {
      const { sum, complete, expected } = await readSum();
      return complete && sum === expected;
    },
    async [Symbol.asyncDispose]() {
      isStopping = true;
      await using _pool = pool;
      await using _publisher = publisher;
      await running.catch(() => {});
    },
  };
}
