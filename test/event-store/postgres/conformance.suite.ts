import { beforeAll } from "vitest";

import { type Database } from "#postgres/db/pool.ts";
import { createEventStore, SEARCH_SETTINGS } from "#event-store/postgres/index.ts";

import { type StoreUnderTest } from "../../support/event-store/fixture.ts";
import { openDatabase, useDatabase } from "../../support/postgres/fixture.ts";
import { storeMaintenance } from "../../support/persist.ts";
import { type Parts, testEventStore } from "../conformance.suite.ts";

const MIN_EVENTS = 70;

/** Defines these parts of the conformance suite on PostgreSQL, with this share of their random cases. */
export function testPostgresStore(parts: Parts, share: number): void {
  const suite = useDatabase();
  let searching: Database;
  beforeAll(async () => {
    // Retention waits a second for this partition's lock and then leaves it for its next run, but these tests run it once.
    await suite.db.pool.query("alter table events.event_default set (autovacuum_enabled = false)");
    searching = openDatabase(suite.url, { settings: SEARCH_SETTINGS });
    return () => searching[Symbol.asyncDispose]();
  });

  const subject: StoreUnderTest = {
    get db() {
      return suite.db;
    },
    get store() {
      return createEventStore(searching, MIN_EVENTS);
    },
    minEvents: MIN_EVENTS,
    isAtomic: true,
    share,
    get maintenance() {
      return storeMaintenance(suite.db);
    },
    clear: async () =>
      void (await suite.db.pool.query("delete from events.event; delete from events.timeless_key")),
    optimize: async () => void (await suite.db.pool.query("analyze events.event")),
  };
  testEventStore(subject, parts);
}
