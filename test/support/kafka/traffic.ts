import { setTimeout as sleep } from "node:timers/promises";
import { expect } from "vitest";

import { partitionForKey } from "#core/partition-key.ts";

import { isOutcomeUnknown } from "../../../sdk/rpc/retry.ts";
import { cloudEvent, createWeirClient, Stage, weirErrorOf } from "../../../sdk/index.ts";
import { createLedger, nameOf, rowsOf, SOURCE, type Verdict } from "../ledger.ts";
import { queryOnce } from "../postgres/query.ts";
import { type Weir } from "../weir.ts";

/** Events that keep flowing to each of a Weir's three partitions, with a ledger of the answers. */
export interface Traffic extends AsyncDisposable {
  /** The reason of each request that has failed so far. Its event was sent again. */
  readonly failures: readonly string[];
  /** Resolves once every partition has stored an event that was first sent after this call. */
  untilStoring(timeoutMs?: number): Promise<void>;
  /** Stops sending, waits until every partition has stored its last event, and compares the rows with the ledger. */
  finish(): Promise<Verdict>;
}

/** The part of a {@link Verdict} that shows that every acknowledged event was stored once, as it was sent. */
export const INTACT: Partial<Verdict> = {
  lost: [],
  doubled: [],
  altered: [],
  invented: [],
  misplaced: [],
  refused: [],
};

const PARTITIONS = [0, 1, 2];
const MAX_EVENTS = 30_000;
const PAUSE_MS = 250;
const KEYS = Array.from({ length: 50 }, (_, index) => `key-${index}`);

/** Sends up to four events a second to each partition, one at a time, and retries each until it is acknowledged. */
export async function startTraffic(weir: Weir): Promise<Traffic> {
  const { ingest } = createWeirClient({ baseUrl: weir.baseUrl, token: await weir.token() });
  const ledger = createLedger(MAX_EVENTS);
  const failures: string[] = [];
  const lastAcknowledged = PARTITIONS.map(() => -1);
  let next = 0;
  let isStopped = false;

  async function send(partition: number, index: number): Promise<void> {
    const partitionkey = KEYS.find(
      (key) => partitionForKey(Buffer.from(key), PARTITIONS.length) === partition,
    )!;
    const data = `event ${index}`;
    const event = cloudEvent({
      ...nameOf(index),
      type: "order.placed",
      time: new Date(),
      datacontenttype: "text/plain",
      data,
      extensions: { partitionkey },
    });
    ledger.sent(index, Buffer.from(data));
    while (!isStopped) {
      try {
        const { receipt } = await ingest.createEvent(
          { event, waitFor: Stage.ACCEPTED },
          { timeoutMs: 15_000 },
        );
        ledger.acknowledged(index, receipt);
        lastAcknowledged[partition] = index;
        return;
      } catch (error) {
        const failure = weirErrorOf(error)!;
        if (isOutcomeUnknown(failure)) ledger.unknown(index);
        failures.push(failure.reason ?? "no response");
        await sleep(PAUSE_MS);
      }
    }
  }

  const sending = Promise.all(
    PARTITIONS.map(async (partition) => {
      while (!isStopped && next < MAX_EVENTS) {
        await send(partition, next++);
        await sleep(PAUSE_MS);
      }
    }),
  );

  /** Waits until each partition has stored the event with its index in `wanted`, or a later one. */
  async function untilStored(wanted: readonly number[], timeout: number): Promise<void> {
    async function behind(): Promise<number[]> {
      const rows = await queryOnce<{ partition: number; last: number }>(
        weir.databaseUrl,
        `select partition, max(id::int) as last from events.event where source = '${SOURCE}' group by partition`,
      );
      const last = new Map(rows.map((row) => [row.partition, row.last]));
      return PARTITIONS.filter((partition) => (last.get(partition) ?? -1) < wanted[partition]!);
    }
    await expect
      .poll(behind, { timeout, interval: 500, message: "Partitions that are not stored" })
      .toEqual([]);
  }

  async function stop(): Promise<void> {
    isStopped = true;
    await sending;
  }

  return {
    failures,
    untilStoring: (timeoutMs = 90_000) =>
      untilStored(
        PARTITIONS.map(() => next),
        timeoutMs,
      ),
    async finish() {
      await stop();
      await untilStored(lastAcknowledged, 90_000);
      return ledger.compare(rowsOf(weir.databaseUrl));
    },
    [Symbol.asyncDispose]: stop,
  };
}
