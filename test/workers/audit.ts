import { createEventStore } from "#event-store/postgres/index.ts";
import { accountFor, readConsumedPartitions } from "#postgres/accounting/log-audit.ts";

import { type WorkerFixture } from "../support/workers/fixture.ts";

/** The number of unaccounted offsets below high_water, over all partitions. */
export async function unaccounted(fixture: WorkerFixture): Promise<bigint> {
  const { group, events: topic } = fixture;
  let sum = 0n;
  for (const [partition, { highWater: to, logSince }] of await readConsumedPartitions(fixture.db, {
    group,
    topic,
  })) {
    const range = { group, topic, partition, from: 0n, to, logSince };
    sum += (await accountFor(fixture.db, createEventStore(fixture.db), range, AbortSignal.timeout(60_000)))
      .unaccounted;
  }
  return sum;
}
