import { createRequire } from "node:module";

// The parts of Drizzle that Weir uses, loaded as CommonJS. For each of its ES modules, Node.js parses the exports of its
// 180 KB package.json again, which adds more than a second to the start of every process.

const require = createRequire(import.meta.url);

export type { SQL } from "drizzle-orm";
export const {
  and,
  count,
  desc,
  DrizzleQueryError,
  eq,
  exists,
  getTableColumns,
  gt,
  gte,
  inArray,
  isNotNull,
  isNull,
  lt,
  lte,
  ne,
  notExists,
  notInArray,
  or,
  sql,
} = require("drizzle-orm") as typeof import("drizzle-orm");

export type { NodePgClient } from "drizzle-orm/node-postgres";
export const { NodePgDatabase, NodePgSession } =
  require("drizzle-orm/node-postgres") as typeof import("drizzle-orm/node-postgres");

export type {
  PgColumn,
  PgPreparedQuery,
  PgTable,
  PgUpdateSetSource,
  PreparedQueryConfig,
} from "drizzle-orm/pg-core";
export const {
  alias,
  bigint,
  boolean,
  customType,
  doublePrecision,
  integer,
  jsonb,
  PgDialect,
  pgSchema,
  primaryKey,
  smallint,
  text,
  uuid,
} = require("drizzle-orm/pg-core") as typeof import("drizzle-orm/pg-core");
