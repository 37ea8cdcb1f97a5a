import { expect, test } from "vitest";

import { alignRange, toBuckets } from "#core/deliveries/attempt-stats.ts";
import { transaction } from "#postgres/db/tx.ts";
import {
  ALL_SUBSCRIPTIONS,
  countAttempts,
  readAttemptCounts,
} from "#postgres/subscriptions/attempt-counts.ts";
import { deleteSubscription } from "#postgres/subscriptions/store.ts";

import { createQueue } from "../../support/deliveries/queue.ts";
import { useDatabase } from "../../support/postgres/fixture.ts";

const suite = useDatabase();

test("the sums have every batch's attempts, of all subscriptions, even deleted ones", async () => {
  const [kept, deleted] = [await createQueue(suite.db), await createQueue(suite.db)];
  const time = Date.now();
  const body = [
    { subscription: kept.topic, attempt: { time, durationMs: 10, outcome: "SUCCEEDED" } },
    { subscription: deleted.topic, attempt: { time, durationMs: 10, outcome: "SUCCEEDED" } },
    { subscription: deleted.topic, attempt: { time, durationMs: 900, outcome: "RETRYABLE" } },
  ];
  const count = () => transaction(suite.db, (tx) => countAttempts(tx, [{ timeMs: time, body }]));
  await count();
  await deleted.locked(deleteSubscription);
  await count();
  const range = alignRange(time, time + 1);
  const counts = await readAttemptCounts(suite.db, ALL_SUBSCRIPTIONS, range, new AbortController().signal);
  expect(toBuckets(range, counts)).toMatchObject([{ succeeded: 4, failed: 2, typicalMs: 10, slowMs: 900 }]);
});
