import { randomUUID } from "node:crypto";

import { PgBoss } from "pg-boss";

/** The settings that decide pg-boss's speed. */
export interface BossTuning {
  readonly batchSize: number;
  /** The number of batches in progress. */
  readonly workers: number;
}

/** pg-boss as a baseline. */
export interface Boss extends AsyncDisposable {
  /** Queues the jobs in a new table, then hands them to `handle` in batches. Returns the jobs completed per second. */
  drain<Job extends object>(
    jobs: readonly Job[],
    handle: (batch: readonly Job[]) => Promise<unknown>,
  ): Promise<number>;
}

const INSERT_BATCH = 5_000;

/** Starts pg-boss without its background tasks. Its workers fetch again at once while there is a backlog. */
export async function startBoss(connectionString: string, { batchSize, workers }: BossTuning): Promise<Boss> {
  const boss = new PgBoss({ connectionString, supervise: false, schedule: false });
  let fail: (error: unknown) => void = () => {};
  boss.on("error", (error) => fail(error));
  await boss.start();
  return {
    async drain<Job extends object>(
      jobs: readonly Job[],
      handle: (batch: readonly Job[]) => Promise<unknown>,
    ) {
      const queue = `bench-${randomUUID()}`;
      await boss.createQueue(queue, { partition: true });
      for (let at = 0; at < jobs.length; at += INSERT_BATCH)
        await boss.insert(
          queue,
          jobs.slice(at, at + INSERT_BATCH).map((data) => ({ data })),
        );
      await boss.getDb().executeSql("analyze pgboss.job");

      const drained = Promise.withResolvers<void>();
      fail = drained.reject;
      let left = jobs.length;
      const began = performance.now();
      const options = {
        batchSize,
        localConcurrency: workers,
        burstWhenBatchFull: true,
        pollingIntervalSeconds: 0.5,
      };
      await boss.work<Job>(queue, options, async (batch) => {
        await handle(batch.map(({ data }) => data)).catch(fail);
        left -= batch.length;
        if (left <= 0) drained.resolve();
      });
      await drained.promise;
      const seconds = (performance.now() - began) / 1_000;
      await boss.offWork(queue, { wait: true });
      await boss.deleteQueue(queue);
      return jobs.length / seconds;
    },
    [Symbol.asyncDispose]: () => boss.stop({ graceful: false }),
  };
}

/** "pg-boss, 4 workers with batches of 500". */
export function describeBoss({ batchSize, workers }: BossTuning): string {
  return `pg-boss, ${workers} workers with batches of ${batchSize}`;
}
