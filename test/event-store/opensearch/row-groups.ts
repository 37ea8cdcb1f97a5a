import { onTestFinished, vi } from "vitest";

import { Aggregation } from "#core/aggregate/aggregation.ts";
import { type StoredEvent } from "#core/event.ts";
import { type AggregateQuery } from "#core/store/search.ts";
import { type EventStore } from "#core/store/store.ts";
import { fullKeyOf } from "#core/store/writer.ts";
import { compareAllGroups } from "#event-store/opensearch/groups/compare.ts";
import { mendGroups } from "#event-store/opensearch/groups/upkeep.ts";
import { createOpenSearchStore } from "#event-store/opensearch/index.ts";
import { type Database } from "#postgres/db/pool.ts";
import { transaction, type Tx } from "#postgres/db/tx.ts";

import { createTestDatabase } from "../../support/database.ts";
import { readGroupText } from "../../support/event-store/row-groups.ts";
import { NOW } from "../../support/event-store/statistics-cases.ts";
import { silentLogger } from "../../support/logger.ts";
import { createTestCluster, type TestCluster } from "../../support/opensearch.ts";
import { openDatabase } from "../../support/postgres/fixture.ts";
import { settleGroups } from "./fixture.ts";

const never = new AbortController().signal;

/** A database and indices of one test, and the steps that workers take on them. */
export class Installation {
  readonly url: string;
  readonly db: Database;
  readonly cluster: TestCluster;
  readonly store: EventStore<Tx>;

  private constructor(url: string, db: Database, cluster: TestCluster) {
    this.url = url;
    this.db = db;
    this.cluster = cluster;
    this.store = createOpenSearchStore(cluster, db, { facetExtensions: ["n"] });
  }

  /** It has no row groups until {@link settle} is called. */
  static async open(): Promise<Installation> {
    const stack = new AsyncDisposableStack();
    onTestFinished(() => stack.disposeAsync());
    const { url } = stack.use(await createTestDatabase());
    return new Installation(url, stack.use(openDatabase(url)), stack.use(await createTestCluster()));
  }

  /** Writes the documents of consecutive records, and returns what commits them. */
  async write(events: readonly StoredEvent[], logSince = "-infinity"): Promise<() => Promise<unknown>> {
    const { topic, partition, offset: from } = events[0]!.position;
    const range = { topic, partition, from, to: events.at(-1)!.position.offset + 1n };
    const commit = await this.store.write([{ events, logSince, range }]);
    return () => transaction(this.db, commit);
  }

  async commit(events: readonly StoredEvent[], logSince?: string): Promise<void> {
    const commit = await this.write(events, logSince);
    await commit();
  }

  /** With `outcome` "fails", the documents are erased, and the transaction is rolled back. */
  async erase(events: readonly StoredEvent[], outcome: "commits" | "fails" = "commits"): Promise<void> {
    const keys = events.map((each) => ({ ...fullKeyOf(each), eraseTime: NOW }));
    const killed = new Error("The worker was killed.");
    await transaction(this.db, async (tx) => {
      await this.store.erase(tx, keys);
      if (outcome === "fails") throw killed;
    }).catch((error: unknown) => {
      if (error !== killed) throw error;
    });
  }

  settle(): Promise<void> {
    return settleGroups(this);
  }

  mend(): Promise<void> {
    return mendGroups({ cluster: this.cluster, db: this.db, extensions: [], log: silentLogger }, never);
  }

  compare(): ReturnType<typeof compareAllGroups> {
    return compareAllGroups(this.cluster, this.db, never);
  }

  /** Also says how many events were read from their documents. */
  async aggregate(query: AggregateQuery): Promise<{ aggregation: Aggregation; scanned: number }> {
    using addEvent = vi.spyOn(Aggregation.prototype, "addEvent");
    const last = (await Array.fromAsync(this.store.aggregate(query))).at(-1) as { aggregation: Aggregation };
    return { aggregation: last.aggregation, scanned: addEvent.mock.calls.length };
  }

  /** The number of events in each group that queries use, in descending order. */
  async groupSizes(): Promise<readonly number[]> {
    const text = "select events from events.row_group where replaced_at is null order by events desc";
    return (await this.db.pool.query<{ events: number }>(text)).rows.map(({ events }) => events);
  }

  groupText(): Promise<string> {
    return readGroupText(this.db.pool);
  }
}
