import { expect, test } from "vitest";

import { transaction } from "#postgres/db/tx.ts";
import { arrivalsOf } from "#postgres/journey/arrivals.ts";
import { insertEvents } from "#event-store/postgres/write/events.ts";
import { SEARCH_SETTINGS } from "#event-store/postgres/search/search.ts";
import { mergeTerms } from "#event-store/postgres/search/term-index.ts";
import { createEventStore } from "#event-store/postgres/index.ts";

import { openDatabase, sketchEvent, useDatabase } from "../../support/postgres/fixture.ts";
import { plansOf } from "../../support/postgres/plans.ts";
import { recordStatements } from "../../support/recorded-statements.ts";
import { ALL_EVENTS } from "#core/tenants/visibility.ts";

const suite = useDatabase();
const NOW = Date.now();

test("looks up several names at once without reading the other events of their source", async () => {
  await using db = openDatabase(suite.url, { settings: SEARCH_SETTINGS });
  const events = Array.from({ length: 5_000 }, (_, index) =>
    sketchEvent({
      source: "/a",
      id: `id${index}`,
      offset: BigInt(index),
      time: new Date(NOW - index).toISOString(),
    }),
  );
  await transaction(suite.db, (tx) => insertEvents(tx, events));
  await mergeTerms(suite.db);
  await suite.db.pool.query(`
    insert into consumer.dead_letter (time, record_time, "offset", partition, attempt, replays, group_id, topic, letter_topic, reason, detail, source, id)
    select now(), now(), n, 1, 0, n % 2, 'g', 'events', 'dlq', 'UNPERSISTABLE', '', '/a', 'bad' || n from generate_series(1, 5000) as n;
    analyze events.event, consumer.dead_letter`);

  const byName = ["id15", "none", "bad2", "bad3"].map((id) => ({ source: "/a", id, time: undefined }));
  const awaited = [...byName, { source: "/a", id: "id0", time: BigInt(NOW) * 1_000n }];
  const stored = { stage: "stored", deliveries: [], truncated: false };
  const recorded = recordStatements(db);
  expect(
    await arrivalsOf(
      recorded,
      createEventStore(recorded),
      "g",
      awaited,
      ALL_EVENTS,
      AbortSignal.timeout(60_000),
    ),
  ).toEqual([
    stored,
    undefined,
    { stage: "dead_lettered", deadLetter: "deadLetters/g:events:1:2" },
    // Its replay is still on the way.
    undefined,
    stored,
  ]);

  const nodes = await plansOf(db, recorded.statements);
  const used = nodes.filter((node) => node["Actual Rows"] + (node["Rows Removed by Filter"] ?? 0) > 0);
  expect(used.map((node) => node["Index Name"])).toContainEqual(expect.stringMatching(/_terms_/));
  for (const node of used)
    expect(node["Actual Rows"] + (node["Rows Removed by Filter"] ?? 0)).toBeLessThan(100);
}, 60_000);
