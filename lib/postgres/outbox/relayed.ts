import { readDatabaseUrl } from "#core/database-url.ts";

import { isUndefinedObject } from "../db/errors.ts";
import { type Database } from "../db/pool.ts";

// Relays note in Weir's own database where they relay from, so that an outbox is missed when it leaves WEIR_OUTBOXES. A row
// that has not been renewed for a minute is abandoned. A relay removes another row that stands for its own database:
//
//   the other row has               as after
//   the same address                renaming the outbox
//   the same database id            adding a pooler, or a failover to another host name
//   a worker that reported here     a move to another server, which takes weir.relays along

/** One relay of one outbox. */
export interface RelayIdentity {
  readonly outbox: string;
  /** From {@link addressOf}. */
  readonly address: string;
  readonly databaseId: string | undefined;
  readonly isOwnDatabase: boolean;
  readonly worker: string;
}

/** A database from which an outbox has been relayed. */
export interface RelayedDatabase {
  readonly outbox: string;
  readonly address: string;
  /** In microseconds since 1970. */
  readonly relayedAt: bigint;
}

interface Row extends Omit<RelayedDatabase, "relayedAt"> {
  readonly micros: string;
  readonly isOwnDatabase: boolean;
}

const COLUMNS = `outbox, address, (extract(epoch from relayed_at) * 1000000)::int8::text as micros, is_own_database as "isOwnDatabase"`;
const MAX_LISTED = 1_000;
/** Long enough that live relays leave each other's rows alone, and short enough to act before a row counts as abandoned. */
const IS_QUIET = "relayed_at < now() - interval '30 s'";

// The next report replaces one that a crash has lost, so it need not wait for the disk.
const NOTE = `
with merged as (
  delete from admin.relayed_outbox where (outbox, address) in (
    select outbox, address from admin.relayed_outbox
    where (address = $2 or database_id = $3) and (outbox, address) <> ($1, $2) and ${IS_QUIET} for update skip locked)
)
insert into admin.relayed_outbox (outbox, address, database_id, is_own_database, worker) values ($1, $2, $3, $4, $5)
on conflict (outbox, address) do update
set relayed_at = now(), database_id = $3, is_own_database = $4, worker = $5
returning set_config('synchronous_commit', 'off', true),
  array(select worker from admin.relayed_outbox where outbox = $1 and address <> $2 and ${IS_QUIET}) as workers`;

/** Names the database of a URL without credentials, as in "shop at db.example:5432". */
export function addressOf(url: string): string {
  const { database, host } = readDatabaseUrl(url);
  return `${database || "the default database"} at ${host || "the default host"}`;
}

/** Notes that a relay is working. Returns the last worker of each other address that the outbox has had. */
export async function noteRelayed(db: Database, relay: RelayIdentity): Promise<readonly string[]> {
  const { outbox, address, databaseId, isOwnDatabase, worker } = relay;
  const values = [outbox, address, databaseId ?? null, isOwnDatabase, worker];
  return (await db.probes.query<{ workers: string[] }>(NOTE, values)).rows[0]!.workers;
}

/** Forgets the addresses from which these workers last relayed an outbox, because their databases have moved. */
export async function forgetMoved(db: Database, outbox: string, workers: readonly string[]): Promise<void> {
  const text = `delete from admin.relayed_outbox where outbox = $1 and worker = any ($2) and ${IS_QUIET}`;
  await db.probes.query(text, [outbox, workers]);
}

/** Forgets an address at which the outbox's schema is not installed, so that nothing can wait there. */
export async function forgetUninstalled(db: Database, outbox: string, address: string): Promise<void> {
  const text = "delete from admin.relayed_outbox where outbox = $1 and address = $2";
  await db.probes.query(text, [outbox, address]);
}

/** Forgets every database of an outbox, except the one at `keptAddress`, and returns them. */
export async function forgetOutbox(
  db: Database,
  outbox: string,
  keptAddress: string | undefined,
): Promise<RelayedDatabase[]> {
  const text = `delete from admin.relayed_outbox where outbox = $1 and address is distinct from $2 returning ${COLUMNS}`;
  return (await db.pool.query<Row>(text, [outbox, keptAddress ?? null])).rows.map(toRelayed);
}

/** Forgets one database under all of its ids and addresses, and returns them. */
export async function forgetDatabase(db: Database, databaseId: string): Promise<RelayedDatabase[]> {
  const text = `delete from admin.relayed_outbox where database_id = $1 returning ${COLUMNS}`;
  return (await db.pool.query<Row>(text, [databaseId])).rows.map(toRelayed);
}

/**
 * Lists the databases that have not been relayed for a minute and may hold entries, by outbox and then newest first. It does not
 * matter whether WEIR_OUTBOXES names them.
 */
export async function listUnrelayed(db: Database): Promise<RelayedDatabase[]> {
  const { rows } = await db.pool.query<Row>(`
    select ${COLUMNS} from admin.relayed_outbox where relayed_at < now() - interval '1 minute'
    order by outbox, relayed_at desc limit ${MAX_LISTED}`);
  const listsOwn = rows.some(({ isOwnDatabase }) => isOwnDatabase) && (await hasOwnEntries(db));
  return rows.filter(({ isOwnDatabase }) => listsOwn || !isOwnDatabase).map(toRelayed);
}

async function hasOwnEntries(db: Database): Promise<boolean> {
  try {
    const { rows } = await db.pool.query(
      "select from weir.outbox union all select from weir.poisoned limit 1",
    );
    return rows.length > 0;
  } catch (error) {
    if (isUndefinedObject(error)) return false;
    throw error;
  }
}

function toRelayed({ outbox, address, micros }: Row): RelayedDatabase {
  return { outbox, address, relayedAt: BigInt(micros) };
}
