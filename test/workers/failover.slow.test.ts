/** @module-tag kafka */
import { execFileSync } from "node:child_process";
import { renameSync, rmSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";

import { createServiceFolder, startLocalPostgres } from "../support/local-services.ts";
import { eventRecords, openWorkerFixture } from "../support/workers/fixture.ts";

const soon = { timeout: 45_000 };

test("after a failover to a copy that was behind, quiet partitions are completed without a new record", async () => {
  const { folder, remove } = createServiceFolder("weir-failover-");
  onTestFinished(remove);
  const postgres = await startLocalPostgres(folder, { fsync: "off" });
  onTestFinished(postgres.stop);
  const [primary, copy] = [join(folder, "postgres"), join(folder, "copy")];
  await using fixture = await openWorkerFixture(3, postgres.urlOf("postgres"));
  const committed = () => Promise.all([0, 1, 2].map((partition) => fixture.committed(partition)));
  await using worker = fixture.work();
  // In the copy, partition 0 will be behind, partition 1 will have no checkpoint, and partition 2 will be complete.
  await fixture.publish(...eventRecords(fixture, 5, 0), ...eventRecords(fixture, 2, 2));
  await expect.poll(committed, soon).toEqual([5n, undefined, 2n]);
  await postgres.stop();
  execFileSync("cp", ["-a", primary, copy]);
  await postgres.start();
  await fixture.publish(...eventRecords(fixture, 4, 0), ...eventRecords(fixture, 3, 1));
  await expect.poll(committed, soon).toEqual([9n, 3n, 2n]);

  await postgres.stop();
  rmSync(primary, { recursive: true });
  renameSync(copy, primary);
  await postgres.start();

  await expect.poll(() => fixture.rows(), soon).toBe(14);
  expect((await fixture.db.pool.query("select from consumer.skip")).rowCount).toBe(0);
  const reopened = worker.log.lines.filter(([, message]) => message.startsWith("A checkpoint moved back"));
  expect(new Set(reopened.map(([, , fields]) => (fields as { partition: number }).partition))).toEqual(
    new Set([0, 1]),
  );
  await expect.poll(() => worker.role.unhealthyReason, soon).toBeUndefined();
}, 120_000);
