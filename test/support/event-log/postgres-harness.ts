import { hostname } from "node:os";

import { type EventLog } from "#event-log/log.ts";
import { openPostgresLog } from "#event-log/postgres/index.ts";
import { postgresTopicTable } from "#event-log/topics.ts";
import { createDatabase, type Database } from "#postgres/db/pool.ts";
import { loadConfig } from "#runtime/config.ts";
import { type Logger, silentLogger } from "#runtime/log.ts";
import { type TopicsConfig } from "#runtime/settings/event-log/topics.ts";
import { createTelemetry } from "#runtime/telemetry.ts";

import { type LogHarness, uniqueName } from "./harness.ts";
import { CLOSED_ADDRESS } from "../closed-address.ts";

/** The event log in a migrated database, and a pool for looking behind its interface. */
export interface PostgresLogHarness extends LogHarness, AsyncDisposable {
  readonly db: Database;
}

/** Opens the log in the database at `url`. */
export function openLogAt(
  url: string,
  topics: Partial<TopicsConfig> = {},
  log: Logger = silentLogger,
): EventLog {
  const config = loadConfig(["database", "topics"], { WEIR_DATABASE_URL: url });
  return openPostgresLog(config, postgresTopicTable({ ...config.topics, ...topics }), log);
}

/** Opens a harness. Its topics go with the database. */
export function openHarness(url: string): PostgresLogHarness {
  const stack = new AsyncDisposableStack();
  const { database } = loadConfig(["database"], { WEIR_DATABASE_URL: url });
  const db = stack.use(createDatabase({ ...database, applicationName: "weir test", logger: silentLogger }));
  const eventLog = stack.use(openLogAt(url));

  async function create(name: string, partitions: number): Promise<string> {
    const layout = {
      name,
      partitions,
      cleanup: "delete",
      retentionMs: 86_400_000,
      maxMessageBytes: 1_048_576,
    } as const;
    await eventLog.createMissingTopics([layout]);
    return name;
  }

  return {
    db,
    eventLog,
    telemetry: stack.use(createTelemetry(silentLogger)),
    isConcurrent: true,
    hasTopicLimits: false,
    open: (topics) => Promise.resolve(openLogAt(url, topics)),
    openUnreachable: () => Promise.resolve(openLogAt(`postgres://weir@${CLOSED_ADDRESS}/weir`)),
    topic: (partitions, { name = uniqueName("topic") } = {}) => create(name, partitions),
    async recreateTopic(topic, partitions) {
      await db.pool.query("delete from event_log.topic where name = $1", [topic]);
      await create(topic, partitions);
    },
    owning: () => new AsyncDisposableStack(),
    async deleteRecords(topic, partition, before) {
      await db.pool.query(
        `with moved as (update event_log.partition set start_offset = $3 where topic = $1 and partition = $2 returning id)
        delete from event_log.batch using moved where partition_id = id and end_offset <= $3`,
        [topic, partition, before],
      );
    },
    missingTopic: /has no topic/,
    memberHost: hostname(),
    [Symbol.asyncDispose]: () => stack.disposeAsync(),
  };
}
