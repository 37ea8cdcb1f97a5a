import { setTimeout as sleep } from "node:timers/promises";

import { POSTGRES_TOPICS } from "#core/postgres-topics.ts";
import { silentLogger } from "#runtime/log.ts";
import { createTelemetry } from "#runtime/telemetry.ts";

import { createDeadLetters } from "../../test/support/dead-letters.ts";
import { openLogOf } from "../../test/support/event-log.ts";
import { textRecord } from "../../test/support/event-log/harness.ts";
import { openDatabase } from "../../test/support/postgres/fixture.ts";
import { cpuSince, install } from "../support/installation.ts";
import { type GrowthCase } from "./case.ts";

const GROUP = "bench.redrive";
const FILL = "insert into consumer.dead_letter select * from saved";
const ANALYZE = "analyze consumer.dead_letter";
const WITH_STALE_STATISTICS = `${FILL} limit 1;
  update consumer.dead_letter set erased_at = now(), resolved_at = now(), "offset" = -1 - "offset"; ${ANALYZE}; ${FILL}`;

/** If every dead letter was erased when the table was analysed, the planner expects none that is not. */
export const REDRIVE_AFTER_ERASURE: GrowthCase = {
  size: 500,
  describe: (size) =>
    `a redrive of ${size} dead letters, if the table was analysed while all its rows were erased`,
  counterpart: "with current statistics",
  unit: "ms of PostgreSQL's CPU time",
  async start(version, stack) {
    const settings = { WEIR_PERSIST_GROUP: GROUP, WEIR_WORKER_ROLES: "redrive" };
    const weir = stack.use(await install(version, undefined, settings, { serve: true }));
    const db = stack.use(openDatabase(weir.databaseUrl));
    const log = stack.use(await openLogOf({ brokers: "", databaseUrl: weir.databaseUrl }));
    const telemetry = stack.use(createTelemetry(silentLogger));
    const producer = stack.use(log.createProducer({ topics: [log.topics[1]], telemetry }));
    const target = { db, producer, group: GROUP, ...POSTGRES_TOPICS, deadLettersPartitions: 3 };
    await db.pool.query("alter table consumer.dead_letter set (autovacuum_enabled = off)");

    const redriveAfter = (fill: string) => async (): Promise<number> => {
      await db.pool.query(`truncate consumer.dead_letter, consumer.replay; ${fill}`);
      const before = weir.cpuSeconds();
      await weir.clients.deadLetters.startRedrive({ maxPerSecond: 100_000, dryRun: false });
      while ((await weir.count("select count(*) from admin.redrive where ended_at is null")) > 0)
        await sleep(50);
      const cost = cpuSince(weir, before)["postgres"]! * 1_000;
      if ((await weir.count("select (select count(*) from saved) - count(*) from consumer.replay")) !== 0)
        throw new Error("The redrive did not replay every dead letter.");
      return cost;
    };
    return async (size) => {
      await db.pool.query("drop table if exists saved; truncate consumer.dead_letter");
      const records = Array.from({ length: size }, (_, n) => textRecord(target.events, 0, `record ${n}`));
      await createDeadLetters(target, records);
      await db.pool.query("create table saved as table consumer.dead_letter");
      return { measured: redriveAfter(WITH_STALE_STATISTICS), plain: redriveAfter(`${FILL}; ${ANALYZE}`) };
    };
  },
};
