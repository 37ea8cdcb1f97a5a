import { expect, test, vi } from "vitest";

import { type Follower } from "#postgres/log/progress.ts";
import { createEventStore } from "#event-store/postgres/index.ts";

import { createTailReader } from "../../../server/tail/reader.ts";
import { createProxy, openDatabase, useDatabase } from "../../support/postgres/fixture.ts";
import { silentLogger } from "../../support/logger.ts";

const suite = useDatabase();

test("logs repeated read failures once, and logs the recovery", async () => {
  await using proxy = await createProxy(suite.url);
  await using database = openDatabase(proxy.url);
  const connect = vi.spyOn(database.pool, "connect");
  const lines: string[] = [];
  const keep = (message: string): void => void lines.push(message);
  let notify: Follower | undefined;
  const reader = createTailReader({
    store: createEventStore(database),
    progress: {
      follow(follower) {
        notify = follower;
        return { [Symbol.dispose]: () => {} };
      },
    },
    topic: "events",
    readVersion: async () => ({ id: "", generation: 1, skipped: [] }),
    readRanges: async () => new Map(),
    ringBytes: 1_000,
    telemetry: { count: () => {} },
    log: { ...silentLogger, warn: keep, info: keep },
  });
  using _following = reader.follow();
  const passed = (offset: bigint): void =>
    notify?.({ passed: new Map([[0, offset]]), began: new Map(), since: 0 });

  passed(0n);
  await proxy.cut();
  for (let tried = 1; tried <= 3; tried += 1) {
    passed(BigInt(tried));
    await expect.poll(() => connect.mock.settledResults[tried - 1]?.type).toBe("rejected");
  }
  await proxy.restore();
  passed(4n);
  await expect.poll(() => reader.ring.end).toEqual(new Map([[0, 4n]]));
  expect(lines).toEqual([
    "Failed to read new events for tails; retrying",
    "Reading new events for tails has recovered",
  ]);
});

test("ignores a read replica that has not seen the latest change of server", () => {
  let notify: Follower | undefined;
  const reader = createTailReader({
    store: createEventStore(suite.db),
    progress: { follow: (follower) => ((notify = follower), new DisposableStack()) },
    topic: "events",
    hasReplica: true,
    readVersion: async () => ({ id: "", generation: 1, skipped: [] }),
    readRanges: async () => new Map(),
    ringBytes: 1_000,
    telemetry: { count: () => {} },
    log: silentLogger,
  });
  using _following = reader.follow();
  notify!({ passed: new Map([[0, 5n]]), began: new Map(), since: 2 });
  notify!({ passed: new Map([[0, 9n]]), began: new Map(), since: 1 });
  expect([reader.logs.since, reader.ring.end]).toEqual([2, new Map([[0, 5n]])]);
});
