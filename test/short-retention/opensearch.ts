import { inject, onTestFinished } from "vitest";

import { type StoredEvent } from "#core/event.ts";
import { type RetentionRule } from "#core/retention/rule.ts";
import { type EventStore } from "#core/store/store.ts";
import { USES_OPENSEARCH } from "#event-store/installation.ts";
import { type Cluster, type Request } from "#event-store/opensearch/cluster.ts";
import { updateGroups } from "#event-store/opensearch/groups/upkeep.ts";
import { withTenant } from "#event-store/row-groups/collect.ts";
import { setUpOpenSearch } from "#event-store/opensearch/setup.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type Tx } from "#postgres/db/tx.ts";
import { listShortParts } from "#postgres/retention/short-parts.ts";

import { copyDatabase, createTestDatabase, type TestDatabase } from "../support/database.ts";
import { silentLogger } from "../support/logger.ts";
import { createTestCluster, type TestCluster } from "../support/opensearch.ts";
import { openDatabase } from "../support/postgres/fixture.ts";
import {
  appendTo,
  DAY_MS,
  maintain,
  type MaintainOptions,
  MONTH,
  type Sketch,
  storedEvents,
  storeOf,
} from "../support/short-retention.ts";

/** A database and a cluster without any process. The test stores and maintains by itself. */
export class Installation {
  readonly cluster: TestCluster;
  readonly url: string;
  db: Database;

  /** The database is dropped after the test. */
  constructor(cluster: TestCluster, database: TestDatabase) {
    this.cluster = cluster;
    this.url = database.url;
    this.db = openDatabase(this.url, { settings: USES_OPENSEARCH });
    onTestFinished(async () => {
      await this.db[Symbol.asyncDispose]();
      await database[Symbol.asyncDispose]();
    });
  }

  get store(): EventStore<Tx> {
    return storeOf(this.db, this.cluster);
  }

  append(...sketches: readonly Sketch[]): Promise<readonly StoredEvent[]> {
    return appendTo(this.db, this.store, sketches);
  }

  maintain(rule: RetentionRule, now: number, options?: MaintainOptions): Promise<void> {
    return maintain(this.db, rule, now, { cluster: this.cluster, ...options });
  }

  /** From now on, sums come from row groups. */
  async buildGroups(): Promise<void> {
    const options = { cluster: this.cluster, db: this.db, extensions: withTenant([]) };
    while (await updateGroups(options, new AbortController().signal));
  }

  /** The pattern of each stored event's short index, or null, by the event's id. */
  async stored(): Promise<Record<string, string | null>> {
    return Object.fromEntries(await storedEvents(this.db, this.cluster));
  }

  /** The days of {@link MONTH} in which a pattern's new events get the short retention, such as "1-9". The last is "end". */
  async daysOf(pattern: string): Promise<string[]> {
    const numberOf = (time: number): number => (time - MONTH) / DAY_MS + 1;
    const isInMonth = (time: number): boolean =>
      new Date(time).getUTCMonth() === new Date(MONTH).getUTCMonth();
    return (await listShortParts(this.db))
      .filter((part) => part.pattern === pattern && !part.isDropped && isInMonth(part.from))
      .map(({ from, before }) => `${numberOf(from)}-${isInMonth(before) ? numberOf(before) - 1 : "end"}`);
  }

  async select(text: string): Promise<unknown[]> {
    return (await this.db.pool.query({ text, rowMode: "array" })).rows.flat();
  }

  /** The cluster, with a call of `before` ahead of each request. */
  watched(before: (request: Request) => unknown): Cluster {
    const request: Cluster["request"] = async (each, signal) => {
      await before(each);
      return this.cluster.request(each, signal);
    };
    return { ...this.cluster, request };
  }

  /** A copy of the database as it is now, with the same cluster. Using it later is a restore of PostgreSQL. */
  async backUp(): Promise<Installation> {
    await this.db[Symbol.asyncDispose]();
    const copy = await copyDatabase(inject("databaseUrl"), new URL(this.url).pathname.slice(1));
    this.db = openDatabase(this.url, { settings: USES_OPENSEARCH });
    return new Installation(this.cluster, copy);
  }
}

/** Opens an installation that has not chosen its store. Its indices are deleted after the test. */
export async function openUndecided(): Promise<Installation> {
  const cluster = await createTestCluster();
  onTestFinished(() => cluster[Symbol.asyncDispose]());
  return new Installation(cluster, await createTestDatabase());
}

/** Opens an installation on OpenSearch. */
export async function openInstallation(): Promise<Installation> {
  const weir = await openUndecided();
  await setUpOpenSearch(weir.cluster, weir.db, silentLogger);
  return weir;
}
