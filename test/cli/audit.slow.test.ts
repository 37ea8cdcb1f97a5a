/** @module-tag both-logs */
import pg from "pg";
import { expect, inject, onTestFinished, test } from "vitest";

import { publish } from "../support/server/poison.ts";
import { describeAudit } from "./audit.suite.ts";

let databaseUrl: string;
const { audit } = describeAudit(async (weir, partition) => {
  databaseUrl = weir.databaseUrl;
  const record = { partition, value: Buffer.from("no event") };
  await publish(weir, [record, record]);
  return 0;
});

// It changes the PostgreSQL log's own table.
test.skipIf(inject("isRepeatOnKafka"))(
  "says how many offsets have left the log, and are not covered",
  async () => {
    expect((await audit()).stdout).not.toContain("does not cover");
    const db = new pg.Client(databaseUrl);
    await db.connect();
    onTestFinished(() => db.end());
    await db.query("update event_log.partition set start_offset = 2 where partition = 1");
    expect((await audit()).stdout).toContain(
      "The audit does not cover the 2 offsets that have left the log.",
    );
  },
);
