import { type TimeSpan } from "#core/store/periods.ts";
import { type Tx } from "#postgres/db/tx.ts";

import { listIndexOptionChanges } from "./index-options.ts";

// DDL takes no parameters. Names and times are built from integers only, so they are safe to interpolate.

/** Options for {@link createTable}. */
export interface TableOptions {
  /** The table whose columns, indexes and constraints it copies. Default: events.event. */
  readonly like?: string;
  /** The column by whose ranges it is partitioned. Default: it is a plain table. */
  readonly partitionedBy?: "source" | "occurred_at";
}

/** Creates a table for events in the schema `events`, which is not attached yet. */
export async function createTable(
  tx: Tx,
  name: string,
  { like = "event", partitionedBy }: TableOptions = {},
): Promise<void> {
  const partitioning = partitionedBy === undefined ? "" : ` partition by range (${partitionedBy})`;
  await tx.query({ text: `create table events.${name} (like events.${like} including all)${partitioning}` });
  for (const text of await listIndexOptionChanges(tx, name)) await tx.query({ text });
  // LIKE does not copy the columns' statistics targets.
  const { rows: targets } = await tx.query<{ target: string }>({
    text: `select format('alter column %I set statistics %s', attname, attstattarget) as target
      from pg_attribute where attrelid = 'events.event'::regclass and attnum > 0 and not attisdropped and attstattarget >= 0`,
  });
  if (targets.length > 0)
    await tx.query({ text: `alter table events.${name} ${targets.map(({ target }) => target).join(", ")}` });
}

/** Attaches a table to another in the schema `events`, for a span of time or as its default partition. */
export async function attachTable(
  tx: Tx,
  parent: string,
  name: string,
  span: TimeSpan | "default",
): Promise<void> {
  const bounds =
    span === "default"
      ? span
      : `for values from ('${toInstant(span.from)}') to ('${toInstant(span.before)}')`;
  await tx.query({ text: `alter table events.${parent} attach partition events.${name} ${bounds}` });
}

/** SQL: whether an event occurred in a span. */
export function timeIsIn({ from, before }: TimeSpan): string {
  return `occurred_at >= '${toInstant(from)}' and occurred_at < '${toInstant(before)}'`;
}

/** Formats as ISO 8601, but without the plus sign before years of more than four digits. */
function toInstant(time: number): string {
  return new Date(time).toISOString().replace(/^\+0*/, "");
}
