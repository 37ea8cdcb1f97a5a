import { randomUUID } from "node:crypto";
import { expect, test } from "vitest";

import { type StoredEvent } from "#core/event.ts";
import { type Cluster, type Request } from "#event-store/opensearch/cluster.ts";
import { createOpenSearchMaintenance, createOpenSearchStore } from "#event-store/opensearch/index.ts";
import { readSizes } from "#event-store/opensearch/maintenance/usage.ts";
import { accountFor } from "#postgres/accounting/log-audit.ts";
import { takeOver } from "#postgres/consumers/claims.ts";
import { commitBatches } from "#postgres/persist/commit.ts";
import { createTelemetry } from "#runtime/telemetry.ts";

import { sketchEvent } from "../../support/postgres/fixture.ts";
import { silentLogger } from "../../support/logger.ts";
import { expire } from "../../support/persist.ts";
import { useOpenSearch } from "./fixture.ts";

const suite = useOpenSearch();
const store = () => createOpenSearchStore(suite.cluster, suite.db);
const daysAgo = (days: number): Date => new Date(Date.now() - days * 86_400_000);
const { signal } = new AbortController();

/** Maintenance that calls `before` ahead of each request to the cluster. */
function watched(before: (request: Request) => unknown) {
  const cluster: Cluster = {
    ...suite.cluster,
    async request(request, limit) {
      await before(request);
      return suite.cluster.request(request, limit);
    },
  };
  const telemetry = createTelemetry(silentLogger);
  return createOpenSearchMaintenance({ cluster, db: suite.db, telemetry, log: silentLogger });
}

async function isStoringStopped(): Promise<boolean> {
  const { rows } = await suite.db.pool.query(`
    select from pg_locks where relation = 'consumer.checkpoint'::regclass and mode = 'ShareLock' and granted
      and database = (select oid from pg_database where datname = current_database())`);
  return rows.length > 0;
}

/**
 * Expires an index while recent events keep arriving, and `late` more for that index, each after retention has caught up.
 * Checks that every event is accounted for, and returns the requests that were sent while storing was stopped.
 */
async function expireWhileStoring(late: number): Promise<readonly string[]> {
  const [topic, old] = [randomUUID(), daysAgo(200)];
  const claim = await takeOver(suite.db, { group: topic, topic, partition: 0, owner: "test" });
  const expired: bigint[] = [];
  let end = 0n;
  async function commit(time: Date): Promise<void> {
    if (time === old) expired.push(end);
    const events = [sketchEvent({ topic, source: `/${topic}`, offset: end++, time: time.toISOString() })];
    const batch = { events, deadLetters: [], skips: [], nextOffset: end };
    await commitBatches(suite.db, store(), [{ claim, batch }]);
  }
  await commit(old);

  const whileStopped: string[] = [];
  const maintenance = watched(async ({ path }) => (await isStoringStopped()) && whileStopped.push(path));
  const remove: typeof maintenance.remove = (period, removal) => {
    async function catchUp(): Promise<void> {
      await removal.catchUp();
      if (expired.length <= late) await commit(old);
      await commit(new Date());
    }
    return maintenance.remove(period, { ...removal, catchUp }, signal);
  };
  await expire(suite.db, daysAgo(30), { store: { ...maintenance, remove }, events: store() });

  const range = { group: topic, topic, partition: 0, from: 0n, to: end, logSince: "-infinity" };
  expect(await accountFor(suite.db, store(), range, signal)).toMatchObject({
    expired: BigInt(expired.length),
    stored: end - BigInt(expired.length),
    unaccounted: 0n,
  });
  expect((await store().logFloor(topic)).offsets).toEqual(new Map([[0, expired.at(-1)! + 1n]]));
  return whileStopped;
}

test.each([0, 2])(
  "retention asks OpenSearch nothing while storing is stopped, with %i late events",
  async (late) => {
    expect(await expireWhileStoring(late)).toEqual([]);
  },
);

test("late events that never stop do not keep an index from expiring", async () => {
  expect(await expireWhileStoring(Infinity)).toContain("/_msearch");
});

test("the index that is being written is not force-merged because a batch was retried", async () => {
  const at = (time: Date, offset: number): StoredEvent =>
    sketchEvent({ topic: "retried", offset: BigInt(offset), time: time.toISOString() });
  // With tomorrow, in case the test runs across midnight.
  const events = [daysAgo(100), daysAgo(0), daysAgo(-1)].flatMap((time, nth) =>
    Array.from({ length: 50 }, (_, each) => at(time, 50 * nth + each)),
  );
  const write = (some: readonly StoredEvent[]) => store().write([{ events: some, logSince: "-infinity" }]);
  await write(events);
  await write(events.filter((_, nth) => nth % 50 === 0));
  await suite.cluster.request({ method: "POST", path: `/${suite.cluster.config.indexPrefix}-*/_refresh` });
  const replaced = (await readSizes(suite.cluster))
    .filter((each) => each.replaced > 0)
    .map(({ index }) => index);

  const merged: string[] = [];
  const { tasks } = watched(({ path }) => path.endsWith("/_forcemerge") && merged.push(path.split("/")[1]!));
  await tasks.find(({ name }) => name.includes("expunging"))!.run(new Date(), signal);
  expect(merged).toContain(replaced.toSorted()[0]);
  expect(merged).toHaveLength(replaced.length - 1);
});
