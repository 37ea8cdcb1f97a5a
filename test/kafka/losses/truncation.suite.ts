import { expect, test, vi } from "vitest";

import { type KafkaClientName } from "#event-log/kafka/client.ts";
import { createEventStore } from "#event-store/postgres/index.ts";
import { listLossPeriods } from "#postgres/accounting/loss-periods.ts";
import { listCheckpoints } from "#postgres/consumers/checkpoints.ts";
import { REJECTED_LOG } from "#postgres/consumers/claims.ts";
import { listSeenPartitions, noteLogRanges } from "#postgres/consumers/log-partitions.ts";
import { encodeRecord } from "#event-log/record.ts";

import { createLogEndWatch, type LogEndWatchOptions } from "../../../workers/persist/log-end-watch.ts";
import { createPersist } from "../../../workers/persist/persist.ts";
import { createTestDatabase } from "../../support/database.ts";
import { INSTALL_MS } from "../../support/install-limit.ts";
import { brokerConnection, CLIENTS, openBroker } from "../../support/kafka/broker.ts";
import { type OwnBroker } from "../../support/kafka/own-broker.ts";
import { openDatabase } from "../../support/postgres/fixture.ts";
import { accepted } from "../../support/workers/fixture.ts";
import { patiently } from "./fixture.ts";

/** Each partition has 3 records when the disk is copied, and 7 when it is restored. A refilled one then grows to 9. */
const PARTITIONS = {
  intact: 0,
  short: 1,
  shortAndRead: 2,
  refilled: 3,
  refilledAndRead: 4,
  refillWasRead: 5,
  deleted: 6,
};
const { intact, short, shortAndRead, refilled, refilledAndRead, refillWasRead, deleted } = PARTITIONS;
const ALL = Object.values(PARTITIONS);

/**
 * Tests, with both clients, that each kind of loss is reported after one restore of a broker, and nothing else. Before Kafka 4,
 * a lone broker that is its own controller keeps its leader epochs when it restarts, so a refill hides the loss of unread records.
 */
export function testTruncation(
  name: string,
  start: () => Promise<Pick<OwnBroker, "address" | "copyDisk"> & AsyncDisposable>,
  { keepsEpochs = false }: { readonly keepsEpochs?: boolean } = {},
): void {
  test(
    `${name}: a restore is reported for exactly the partitions that have lost records`,
    { timeout: INSTALL_MS },
    async () => {
      await using stack = new AsyncDisposableStack();
      const broker = stack.use(await start());
      const sites: Site[] = [];
      for (const client of CLIENTS) sites.push(await openSite(stack, broker.address, client));
      const onEach = (step: (site: Site) => Promise<void>) => Promise.all(sites.map(step));

      await onEach(async ({ publish, store }) => {
        await publish(3, ALL);
        await store(ALL);
        await publish(4, [intact, deleted]);
      });
      const restore = await broker.copyDisk();
      await onEach(async ({ publish, store, look }) => {
        await publish(4, [short, shortAndRead, refilled, refilledAndRead, refillWasRead]);
        await store([shortAndRead, refilledAndRead]);
        await look();
      });
      await restore();

      await onEach(
        async ({ client, publish, store, watch, deleteRecords, losses, rejected, isChecked, epoch }) => {
          await publish(6, [refilled, refilledAndRead, refillWasRead]);
          await store([intact, refillWasRead]);
          await deleteRecords(deleted, 5n);
          await store([deleted]);
          await expect(store([refilledAndRead])).rejects.toThrow(
            "other records at offsets that were already read",
          );
          // Two workers, of which only one may count each loss.
          await using _first = watch();
          await using _second = watch();
          await vi.waitUntil(isChecked, patiently);

          // kafkajs reports no epoch at all.
          expect((await epoch()) === 0, "the first epoch is kept").toBe(keepsEpochs && client !== "kafkajs");
          const gone = client === "kafkajs" || keepsEpochs ? [short] : [short, refilled, refillWasRead];
          expect(await losses(), `with ${client}`).toEqual([
            ...gone.map((partition) => ({ partition, from: 3n, to: 7n, count: 4n })),
            { partition: deleted, from: 3n, to: 5n, count: 2n },
          ]);
          expect(await rejected(), `with ${client}`).toEqual([shortAndRead, refilledAndRead]);
        },
      );
    },
  );
}

/** Watches the ends of a topic's partitions until the result is disposed of. */
export function runWatch(options: LogEndWatchOptions): AsyncDisposable {
  const stopping = new AbortController();
  const running = createLogEndWatch(options).run(100, stopping.signal);
  return {
    async [Symbol.asyncDispose]() {
      stopping.abort();
      await running;
    },
  };
}

type Site = Awaited<ReturnType<typeof openSite>>;

/** A topic and a database, with the parts of a persist worker apart, so that the test decides what each sees first. */
async function openSite(stack: AsyncDisposableStack, address: string, client: KafkaClientName) {
  const db = stack.use(openDatabase(stack.use(await createTestDatabase()).url));
  const broker = stack.use(await openBroker(brokerConnection(address), client));
  const { admin, telemetry, log } = broker;
  const [topic, group] = [await broker.topic(ALL.length), broker.name("group")];
  const parts = { db, admin, group, topic, telemetry, log };
  const writeDeadLetter = () => Promise.reject(new Error("this test expects no dead letters"));
  const persist = createPersist({ ...parts, store: createEventStore(db), writeDeadLetter, owner: "test" });
  const { signal } = new AbortController();
  const ranges = () => vi.waitFor(() => admin.logRanges(topic), patiently);
  return {
    client,
    publish: async (count: number, partitions: readonly number[]) => {
      await ranges();
      const topics = [{ name: topic, maxMessageBytes: 100_000 }];
      await using producer = broker.eventLog.createProducer({ topics, telemetry, publishTimeoutMs: 60_000 });
      const records = partitions.flatMap((partition) =>
        Array.from({ length: count }, () => ({ ...encodeRecord(accepted(), topic, ALL.length), partition })),
      );
      await Promise.all(records.map((record) => producer.publish(record)));
    },
    store: async (partitions: readonly number[]) => {
      for (const partition of partitions) {
        const range = { ...(await ranges()).get(partition)!, committed: undefined };
        const offset = await persist.assigned({ topic, partition }, range);
        const fetched = await admin.readFrom({ topic, partition }, offset, 1_000_000);
        await persist.records({ topic, partition }, fetched!.records, signal);
      }
    },
    /** What `weir status` does. */
    look: async () => noteLogRanges(db, topic, await ranges()),
    watch: () => runWatch(parts),
    epoch: async () => (await ranges()).get(refilled)!.leaderEpoch,
    isChecked: async () => {
      const seen = await listSeenPartitions(db, topic);
      return [...(await ranges())].every(
        ([partition, { end, leaderEpoch }]) =>
          seen.get(partition)!.end === end && seen.get(partition)!.leader?.epoch === leaderEpoch,
      );
    },
    deleteRecords: (partition: number, before: bigint) => broker.deleteRecords(topic, partition, before),
    losses: async () =>
      (await listLossPeriods(db, { topic, isLogGone: false }, signal)).flatMap(({ offsets }) => offsets),
    rejected: async () =>
      (await listCheckpoints(db, group))
        .filter(({ logId }) => logId === REJECTED_LOG)
        .map(({ partition }) => partition),
  };
}
