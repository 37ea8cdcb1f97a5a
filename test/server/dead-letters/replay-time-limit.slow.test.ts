import { expect, test } from "vitest";

import { ReplayAction } from "#gen/weir/admin/v1/dead_letter_pb.ts";

import { sql, usePoisoned } from "../../support/server/poison.ts";

const suite = usePoisoned(() => ({ serve: true, env: { WEIR_DEAD_LETTER_SCAN_TIME: "10ms" } }));

test("a plan that runs out of time is truncated, and its page tokens reach every dead letter", async () => {
  const count = 150;
  // Their positions are unknown, so each has to be searched for.
  await sql(
    suite.weir,
    `insert into consumer.dead_letter (time, record_time, "offset", partition, attempt, group_id, topic, letter_topic, reason, detail)
     select now() + n * interval '1 ms', now(), n, 0, 0, $1, $2, $3, 'MALFORMED', 'made by a test' from generate_series(1, ${count}) as n`,
    [suite.group, suite.weir.topic, suite.weir.deadLetterTopic],
  );
  const names = new Set<string>();
  let [calls, pageToken] = [0, ""];
  do {
    const response = await suite.clients.deadLetters.replayDeadLetters({ reason: "MALFORMED", pageToken });
    expect(response.plan.length).toBeGreaterThan(0);
    expect(response.truncated).toBe(response.nextPageToken !== "");
    for (const { name, action } of response.plan) {
      expect(action).toBe(ReplayAction.UNDECODABLE);
      names.add(name);
    }
    calls += 1;
    pageToken = response.nextPageToken;
  } while (pageToken !== "");
  expect(names.size).toBe(count);
  expect(calls).toBeGreaterThan(1);
}, 60_000);
