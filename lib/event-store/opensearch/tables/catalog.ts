import { int8, timestampMicros } from "#postgres/db/encoding/columns.ts";
import { boolean, customType, integer, pgSchema, primaryKey, text } from "#postgres/db/drizzle.ts";

const schema = pgSchema("events");

const int4range = customType<{ data: string }>({ dataType: () => "int4range" });
const int8range = customType<{ data: string }>({ dataType: () => "int8range" });
const int8multirange = customType<{ data: string }>({ dataType: () => "int8multirange" });

/** Has one row if OpenSearch keeps the events. */
export const openSearchStore = schema.table("opensearch_store", {
  isOnly: boolean("is_only").primaryKey().default(true),
  indexPrefix: text("index_prefix").notNull(),
});

/** The OpenSearch indices that hold events. */
export const openSearchIndices = schema.table("opensearch_index", {
  id: integer().generatedAlwaysAsIdentity(),
  name: text().primaryKey(),
  days: int4range().notNull(),
  removedIndex: text("removed_index"),
  isDropped: boolean("is_dropped").notNull().default(false),
});

/** The offsets whose documents in OpenSearch are committed. */
export const committedOffsets = schema.table(
  "committed_offsets",
  {
    topic: text().notNull(),
    partition: integer().notNull(),
    log: int8().notNull(),
    offsets: int8multirange().notNull(),
    commits: int8().notNull().default(1n),
    located: int8multirange().notNull().default("{}"),
    locatedCommits: int8("located_commits").notNull().default(0n),
  },
  (table) => [primaryKey({ columns: [table.topic, table.partition, table.log] })],
);

/** What each partition has committed to each index. */
export const openSearchOffsets = schema.table(
  "opensearch_offsets",
  {
    indexName: text("index_name").notNull(),
    topic: text().notNull(),
    partition: integer().notNull(),
    log: int8().notNull(),
    offsets: int8range().notNull(),
    committedAt: timestampMicros("committed_at").notNull(),
  },
  (table) => [primaryKey({ columns: [table.indexName, table.topic, table.partition, table.log] })],
);

/** Has one row during a move to OpenSearch. */
export const openSearchMove = schema.table("opensearch_move", {
  isOnly: boolean("is_only").primaryKey().default(true),
  indexPrefix: text("index_prefix").notNull(),
  copied: int8().notNull().default(0n),
  erasures: int8().array().notNull(),
});
