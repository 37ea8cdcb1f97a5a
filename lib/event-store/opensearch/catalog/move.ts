import { type OffsetRange } from "#core/store/log.ts";
import { microsSql } from "#postgres/db/encoding/columns.ts";
import { isLockTimeout } from "#postgres/db/errors.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type Tx } from "#postgres/db/tx.ts";
import { weirCommand } from "#runtime/installation.ts";
import { OperatorError } from "#runtime/service.ts";

import { commitOffsets, type PartitionLog } from "./committed-offsets.ts";

/** A move from PostgreSQL's store to OpenSearch. While it exists, both have events. */
export interface Move {
  readonly indexPrefix: string;
  /** The number of events that have been copied. */
  readonly copied: number;
  /** OpenSearch is the installation's store. */
  readonly isSwitched: boolean;
}

const IS_SWITCHED = `exists (select from events.opensearch_store) as "isSwitched"`;

/** Returns the move, if there is one. */
export async function readMove(db: Pick<Tx, "query">): Promise<Move | undefined> {
  const text = `select index_prefix as "indexPrefix", copied::float8, ${IS_SWITCHED} from events.opensearch_move`;
  return (await db.query<Move>({ text })).rows[0];
}

/** The exclusive right to change the move. It ends with its connection, and so with its process. */
export interface MoveLock extends Disposable {
  /** Aborted if the connection is lost. */
  readonly lost: AbortSignal;
}

/**
 * Takes the lock, on one of the pool's connections.
 *
 * @throws OperatorError if another process has it.
 */
export async function lockMove(db: Database): Promise<MoveLock> {
  const client = await db.pool.connect();
  const lost = new AbortController();
  client.on("error", () => lost.abort(new OperatorError("The connection to PostgreSQL was lost.")));
  try {
    // PostgreSQL may not have noticed yet that the last owner of the lock was killed.
    await client.query("set lock_timeout = '2s'; select pg_advisory_lock(hashtext('weir.store-move'))");
  } catch (error) {
    client.release(true);
    if (!isLockTimeout(error)) throw error;
    throw new OperatorError("Another `weir store` command is running. Wait for it, or stop it.");
  }
  return { lost: lost.signal, [Symbol.dispose]: () => client.release(true) };
}

/** SQL condition on admin.erasure: it will erase nothing more. */
const HAS_ERASED = "((state <> 'RUNNING' or phase = 'ENDING') and erased_item >= last_item)";

/** Records the start of a move. */
export async function insertMove(tx: Tx, indexPrefix: string): Promise<void> {
  await tx.query({
    text: `insert into events.opensearch_move (index_prefix, erasures) values ($1, array(select id from admin.erasure where ${HAS_ERASED}))`,
    values: [indexPrefix],
  });
}

/** Records that only one store has the events. */
export async function deleteMove(tx: Tx): Promise<void> {
  await tx.query({ text: "delete from events.opensearch_move" });
}

const NOT_SKIPPED = `
select lower(passed) as "from", upper(passed) as "to" from unnest(int8multirange(int8range($4, $5)) - coalesce((
  select range_agg(int8range(from_offset, to_offset)) from consumer.skip join consumer.checkpoint using (topic, partition)
  where topic = $1 and partition = $2 and ${microsSql("greatest(log_since, 'epoch')")} = $3 and recorded_at >= log_since
    and from_offset < $5 and to_offset > $4
), '{}')) as passed`;

/**
 * Commits the events that were copied from these offsets of a range, so that their duplicates get no deliveries. The rest of
 * the range is committed too, as storing would have done, except where it was skipped.
 */
export async function commitCopied(
  tx: Tx,
  { from, to, ...log }: PartitionLog & OffsetRange,
  offsets: readonly bigint[],
): Promise<void> {
  const { rows } = await tx.query<Record<"from" | "to", string>>({
    text: NOT_SKIPPED,
    values: [log.topic, log.partition, log.log, from, to],
  });
  await commitOffsets(tx, [
    ...rows.map((row) => ({ ...log, from: BigInt(row.from), to: BigInt(row.to) })),
    ...offsets.map((offset) => ({ ...log, from: offset, to: offset + 1n })),
  ]);
  await tx.query({
    text: "update events.opensearch_move set copied = copied + $1",
    values: [offsets.length],
  });
}

/** Undoes every {@link commitCopied}. */
export async function forgetCopied(tx: Tx): Promise<void> {
  await tx.query({
    text: "delete from events.committed_offsets; delete from events.opensearch_day; update events.opensearch_move set copied = 0",
  });
}

/** An erasure that has not been applied to the copy. */
export interface UnappliedErasure {
  readonly id: bigint;
  /** It has erased all of its events in PostgreSQL, so no later copy of a row can bring one back. */
  readonly hasErased: boolean;
}

/** Lists the erasures that the copy has yet to follow. */
export async function listUnappliedErasures(db: Pick<Tx, "query">): Promise<readonly UnappliedErasure[]> {
  const { rows } = await db.query<{ id: string; has_erased: boolean }>({
    text: `select id, ${HAS_ERASED} as has_erased from admin.erasure
      where id not in (select unnest(erasures) from events.opensearch_move) order by id`,
  });
  return rows.map((row) => ({ id: BigInt(row.id), hasErased: row.has_erased }));
}

/** Records that an erasure's events are erased in the copy too. */
export async function markErasureApplied(db: Database, id: bigint): Promise<void> {
  await db.pool.query("update events.opensearch_move set erasures = erasures || $1::int8", [id]);
}

/** If a move has left a copy that an erasure cannot reach, a message that says what to do. */
export async function describeUnerasedCopy(db: Database, id: bigint): Promise<string | undefined> {
  const { rows } = await db.pool.query<Pick<Move, "isSwitched">>(
    `select ${IS_SWITCHED} from events.opensearch_move where $1 <> all (erasures)`,
    [id],
  );
  if (rows[0] === undefined) return undefined;
  return rows[0].isSwitched
    ? `PostgreSQL still has the events from before the move to OpenSearch. Run \`${weirCommand("store clean")}\`.`
    : `A move has copied events to OpenSearch, and erases them there while it runs. Continue it with \`${weirCommand("store move")}\`, ` +
        `or run \`${weirCommand("store cancel")}\`.`;
}

/** Waits for the batches that are being stored. Until the transaction ends, none is stored and no erasure starts. */
export async function blockChanges(tx: Tx, maxIdleMs: number): Promise<void> {
  // In the order in which storing locks them.
  await tx.query({
    text: `set local idle_in_transaction_session_timeout = ${maxIdleMs};
      lock table consumer.checkpoint, admin.erasure in share row exclusive mode`,
  });
}
