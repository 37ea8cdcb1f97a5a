/** @module-tag both-logs */
import { expect, test } from "vitest";

import { readSelection } from "../../../server/dead-letters/selection.ts";
import { planSelected } from "../../../server/dead-letters/replay-plan.ts";
import { createRequestFields } from "../../../server/rpc/fields/fields.ts";
import { useDatabase } from "../../support/postgres/fixture.ts";
import { openLogOf } from "../../support/event-log.ts";

const suite = useDatabase();

test("dead letters that were found are planned even after the time limit", async () => {
  await suite.db.pool.query(`
    insert into consumer.dead_letter
      (time, record_time, "offset", partition, attempt, replays, group_id, topic, letter_topic, reason, detail)
    select now(), now(), n, 0, 99, 99, 'persist', 'events', 'dlq', 'MALFORMED', '' from generate_series(0, 9) n`);
  await using eventLog = await openLogOf({ brokers: "", databaseUrl: suite.url });
  const plan = await planSelected(
    {
      db: suite.db,
      admin: eventLog.admin,
      owner: { group: "persist", topic: "events", partitions: 1, maxMessageBytes: 1_000_000 },
      letters: { name: "dlq", partitions: 1 },
      scanMs: 0,
    },
    readSelection({ filter: "", reason: "" }, "oldest", createRequestFields()),
    100,
    new AbortController().signal,
  );
  expect(plan).toMatchObject({ scanned: 10, truncated: false, nextPageToken: "" });
  expect(plan.steps.map((step) => step.plan.action)).toEqual(Array(10).fill("BUDGET_EXHAUSTED"));
});
