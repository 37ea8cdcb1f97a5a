import pg from "pg";

import { overlaps, rangeOf } from "#core/retention/sources.ts";
import { type Database } from "#postgres/db/pool.ts";
import { RollbackError, type Tx } from "#postgres/db/tx.ts";
import { endShortPart, insertShortPart, listDroppedPatterns } from "#postgres/retention/short-parts.ts";

import { listPartitions, type Partition } from "../partitions/catalog.ts";
import { changePartitions, lockEvents } from "../partitions/change.ts";
import { listConstrained } from "../partitions/end-early.ts";
import { createPartitions, dropIfEmpty } from "../partitions/partitions.ts";
import { attachTable, createTable } from "../partitions/tables.ts";
import {
  type AttachedPart,
  hasEvents,
  lateTable,
  listAttachedParts,
  MAX_READ_BYTES,
  partTable,
} from "./catalog.ts";

// Gives the current and future partitions the short parts that catalog.ts shows. No row ever moves into or out of a part, so an
// event has the short or the long retention from the moment when it is stored.
//
// A partition gains a part only while it has no event of that part's sources. A plain partition then becomes the long table of a
// divided one, with the rows that it has. The current partition ends early if it cannot gain a part.

/** What {@link updateParts} has done to a partition. */
export interface Outcome {
  readonly hasChanged: boolean;
  /** Whether it lacks a part that it cannot gain. */
  readonly isBlocked: boolean;
}

/** How a partition differs from a list of source patterns. */
interface Difference extends Pick<Outcome, "isBlocked"> {
  /** The patterns for which it can gain a part. */
  readonly missing: readonly string[];
  /** Its parts that are not on the list and have never been used. */
  readonly unused: readonly AttachedPart[];
  readonly keepsPart: boolean;
}

/** Lists the current and future partitions that do not have exactly one part for each of some source patterns, oldest first. */
export async function listOutdated(
  db: Database,
  sources: readonly string[],
  now: number,
): Promise<readonly Partition[]> {
  const parts = await listAttachedParts(db.pool);
  if (parts.length === 0 && sources.length === 0) return [];
  return (await listPartitions(db.pool)).filter(({ name, before }) => {
    const patterns = parts.filter(({ partition }) => partition === name).map(({ pattern }) => pattern);
    return before > now && new Set(patterns).symmetricDifference(new Set(sources)).size > 0;
  });
}

/**
 * Drops a partition's unused parts, and adds those of some source patterns that it can gain.
 *
 * @throws a lock timeout if the tables stay in use.
 */
export async function updateParts(
  db: Database,
  partition: Partition,
  sources: readonly string[],
): Promise<Outcome> {
  const update = async (tx: Tx, existing: readonly Partition[]): Promise<Outcome> => {
    const exists = existing.some(({ name }) => name === partition.name);
    if (!exists) return { hasChanged: false, isBlocked: false };
    // The constraint of a partition that is being ended early would stay behind on its long table.
    if ((await listConstrained(tx)).includes(partition.name)) return { hasChanged: false, isBlocked: true };
    const difference = await compare(tx, partition, sources);
    const hasChanged = difference.missing.length + difference.unused.length > 0;
    if (hasChanged) await applyDifference(tx, partition, difference);
    return { hasChanged, isBlocked: difference.isBlocked };
  };
  try {
    return await changePartitions(db, update);
  } catch (error) {
    if (!(error instanceof RollbackError)) throw error;
    // An event was stored before the lock was granted. The next comparison finds it, and has one change less to make.
    return updateParts(db, partition, sources);
  }
}

async function compare(tx: Tx, partition: Partition, sources: readonly string[]): Promise<Difference> {
  const own = (await listAttachedParts(tx)).filter((part) => part.partition === partition.name);
  const unused: AttachedPart[] = [];
  for (const part of own)
    if (!sources.includes(part.pattern) && !part.hasExpiredTime && !(await hasEvents(tx, partTable(part))))
      unused.push(part);
  const staying = own.filter((part) => !unused.includes(part));
  const taken = [...staying.map(({ pattern }) => pattern), ...(await listDroppedPatterns(tx, partition))];
  const lacking = sources.filter((pattern) => !own.some((part) => part.pattern === pattern));
  const long = await findLongTable(tx, partition);
  const missing: string[] = [];
  for (const pattern of lacking) {
    if (long.bytes > MAX_READ_BYTES || taken.some((other) => overlaps(other, pattern))) continue;
    if (!(await hasEvents(tx, long.name, [pattern]))) missing.push(pattern);
  }
  return { missing, unused, keepsPart: staying.length > 0, isBlocked: missing.length < lacking.length };
}

/** The table with a partition's events that are in no part. That is the partition itself, unless it is divided. */
async function findLongTable(
  tx: Tx,
  { name }: Partition,
): Promise<{ readonly name: string; readonly bytes: number }> {
  const { rows } = await tx.query<{ name: string; bytes: number }>({
    text: `select relname as name, pg_relation_size(oid)::float8 as bytes from pg_class
      where oid = coalesce((select partdefid from pg_partitioned_table where partrelid = $1::regclass), $1::regclass)`,
    values: [`events.${name}`],
  });
  return rows[0]!;
}

/** @throws RollbackError if an event has been stored since the comparison that rules out one of the changes. */
async function applyDifference(
  tx: Tx,
  partition: Partition,
  { missing, unused, keepsPart }: Difference,
): Promise<void> {
  // Creating the tables takes a while, so it comes before the lock for which storing waits.
  const added: NewPart[] = [];
  for (const pattern of missing) added.push(await createPart(tx, pattern, partition));
  await lockEvents(tx);
  for (const part of unused) {
    if (await hasEvents(tx, partTable(part))) throw new RollbackError();
    await tx.query({ text: `drop table events.${partTable(part)}` });
    await endShortPart(tx, part.id, part.from);
  }
  if (added.length > 0) await attachParts(tx, partition, added);
  else if (!keepsPart && (await dropIfEmpty(tx, partition))) await createPartitions(tx, [partition]);
}

type NewPart = Pick<AttachedPart, "id" | "pattern">;

async function createPart(tx: Tx, pattern: string, partition: Partition): Promise<NewPart> {
  const part = { id: await insertShortPart(tx, pattern, partition), pattern };
  await createTable(tx, partTable(part), { partitionedBy: "occurred_at" });
  await createTable(tx, lateTable(part));
  await attachTable(tx, partTable(part), lateTable(part), "default");
  return part;
}

/** Attaches parts to a partition, which is divided first if it is a plain table. `tx` must keep storing out. */
async function attachParts(tx: Tx, partition: Partition, parts: readonly NewPart[]): Promise<void> {
  const { name } = partition;
  const long = await findLongTable(tx, partition);
  const patterns = parts.map(({ pattern }) => pattern);
  if (await hasEvents(tx, long.name, patterns)) throw new RollbackError();
  const isPlain = long.name === name;
  const longTable = `event_long_${parts[0]!.id}`;
  if (isPlain) {
    await tx.query({ text: `alter table events.event detach partition events.${name}` });
    await tx.query({ text: `alter table events.${name} rename to ${longTable}` });
    await createTable(tx, name, { partitionedBy: "source" });
  }
  for (const part of parts) {
    const { from, before } = rangeOf(part.pattern);
    await tx.query({
      text: `alter table events.${name} attach partition events.${partTable(part)}
        for values from (${pg.escapeLiteral(from)}) to (${pg.escapeLiteral(before)})`,
    });
  }
  if (!isPlain) return;
  // PostgreSQL reads a default table again for each part that is attached after it.
  await attachTable(tx, name, longTable, "default");
  await attachTable(tx, "event", name, partition);
}
