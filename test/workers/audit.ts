import { createEventStore } from "#event-store/postgres/index.ts";
import { accountFor, readConsumedPartitions } from "#postgres/accounting/log-audit.ts";

import { type Bench } from "../support/workers/fixture.ts";

/** The number of unaccounted offsets below high_water, over all partitions. */
export async function unaccounted(bench: Bench): Promise<bigint> {
  const { group, events: topic } = bench;
  let sum = 0n;
  for (const [partition, { highWater: to, logSince }] of await readConsumedPartitions(bench.db, {
    group,
    topic,
  })) {
    const range = { group, topic, partition, from: 0n, to, logSince };
    sum += (await accountFor(bench.db, createEventStore(bench.db), range, AbortSignal.timeout(60_000)))
      .unaccounted;
  }
  return sum;
}
