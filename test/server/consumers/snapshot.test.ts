/** @module-tag both-logs */
import { expect, test } from "vitest";

import { takeSnapshot } from "../../../server/consumers/snapshot.ts";
import { openCluster } from "../../support/server/cluster.ts";

test("a batch that is stored during a snapshot does not put the committed offset ahead of the checkpoint", async () => {
  await using cluster = await openCluster(1);
  const { fixture } = cluster;
  await using _worker = fixture.work();
  let published = 0n;
  async function storeOne(): Promise<void> {
    await cluster.publish(0, 1);
    published += 1n;
    await expect.poll(() => fixture.committed(0), { timeout: 30_000 }).toBeGreaterThanOrEqual(published);
  }
  await storeOne();

  const { admin } = fixture.log.eventLog;
  const busy: typeof admin = {
    ...admin,
    async committedOffsets(group, topic) {
      await storeOne();
      return admin.committedOffsets(group, topic);
    },
  };
  const sources = {
    database: fixture.db,
    admin: busy,
    group: fixture.group,
    topic: fixture.events,
    clientId: "weir",
  };
  // The log's part is left out if it takes longer than a few seconds.
  const order = async (): Promise<unknown> => {
    const { log, checkpoints } = await takeSnapshot(sources, fixture.group, new AbortController().signal);
    const offsets = [log?.committed.get(0), checkpoints[0]?.nextOffset, log?.ranges.get(0)?.end];
    return offsets.map((offset) => offset && offset - published);
  };
  await expect.poll(order, { timeout: 60_000 }).toEqual([0n, 0n, 0n]);
}, 120_000);
