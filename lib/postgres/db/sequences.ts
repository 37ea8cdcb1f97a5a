import pg from "pg";

import { HOUR_MS } from "#core/time-units.ts";
import { type Logger } from "#runtime/log.ts";

import { withTimeout } from "./sessions/connection.ts";
import { factsOf } from "./sessions/session.ts";

// Logical replication copies rows but not sequences. Ids then collide, and new deliveries overtake the waiting ones.

/** A sequence and the column that takes its values. The names are quoted for SQL. */
export interface SequenceUse {
  readonly sequence: string;
  readonly table: string;
  readonly column: string;
  /** An ORDER BY list that reads the table's primary key backwards. */
  readonly backwards: string;
}

// Identity columns come last. Storing resumes as soon as ids stop colliding, and positions must be right by then.
const USES = `
with used (sequence, relation, number) as (
  select objid, refobjid, refobjsubid from pg_depend where classid = 'pg_class'::regclass and deptype = 'i'
  union all
  select refobjid, adrelid, adnum from pg_depend join pg_attrdef on oid = objid where classid = 'pg_attrdef'::regclass
)
select sequence::regclass::text, relation::regclass::text as table, quote_ident(attname) as column,
  (select string_agg(pg_get_indexdef(indexrelid, n, false) || ' desc', ', ' order by n)
    from generate_series(1, indnkeyatts) as n) as backwards
from used join pg_class on oid = sequence and relkind = 'S'
  join pg_attribute on attrelid = relation and attnum = number
  join pg_index on indrelid = relation and indisprimary
where relnamespace::regnamespace::text in ('admin', 'consumer', 'delivery', 'event_log', 'events')
  and pg_has_role(relowner, 'usage')
order by attidentity, 1`;

/** A sequence that is behind, and the highest value in its column. */
interface Behind {
  readonly sequence: string;
  readonly highest: string;
}

const POSITION = 'delivery."position"';
const SAMPLE_ROWS = 1_000;
/** Reading a whole column can take much longer than a pool's statements may. */
const SCAN_TIMEOUT_MS = HOUR_MS;

// If only the ids were repaired and storing went on, the newest deliveries have low positions. The subquery hides the
// limit, so that a planner that expects a small backlog does not read and sort all of it.
const WAITING_POSITIONS = `
select position from delivery.delivery where finished_at is null and order_key is not null
order by subscription desc, order_key desc, position desc limit (select ${10 * SAMPLE_ROWS})`;

/** The newest rows may have been deleted, and their ids may live on elsewhere, such as in the audit log. */
const MARGIN = 10_000n;

/** Lists Weir's sequences from the catalog. One that is no column's identity or default is not found. */
export async function listSequences(client: pg.ClientBase): Promise<readonly SequenceUse[]> {
  return (await client.query<SequenceUse>(USES)).rows;
}

/**
 * Names the sequences that are behind their column, in two round trips. The cost does not grow with the tables, because a
 * column that does not lead its primary key is only sampled.
 */
export async function findSequencesBehind(client: pg.ClientBase): Promise<readonly string[]> {
  const uses = await listSequences(client);
  const samples = uses.map((use) => {
    const last = `select ${use.column} from ${use.table} order by ${use.backwards} limit ${SAMPLE_ROWS}`;
    return selectIfBehind(
      use,
      `(${use.sequence === POSITION ? `(${last}) union all (${WAITING_POSITIONS})` : last})`,
    );
  });
  if (samples.length === 0) return [];
  return (await client.query<Behind>(samples.join(" union all "))).rows.map(({ sequence }) => sequence);
}

/**
 * If {@link findSequencesBehind} finds any, compares every sequence with its whole column, advances those that are
 * behind, and returns their names. It never moves one back, even while it is in use. After a failure, close the client.
 */
export async function advanceSequences(client: pg.ClientBase): Promise<readonly string[]> {
  if ((await findSequencesBehind(client)).length === 0) return [];
  const advanced: string[] = [];
  for (const use of await listSequences(client)) {
    await client.query(`begin; set local statement_timeout = ${SCAN_TIMEOUT_MS}`);
    const { rows } = await client.query<Behind>(withTimeout(selectIfBehind(use, use.table), SCAN_TIMEOUT_MS));
    for (const { sequence, highest } of rows) {
      // This changes nothing, but blocks nextval until the commit. LOCK does not accept a sequence.
      await client.query(`alter sequence ${sequence} no cycle`);
      await client.query(`select setval($1, greatest(last_value, $2)) from ${sequence}`, [
        sequence,
        BigInt(highest) + MARGIN,
      ]);
      advanced.push(sequence);
    }
    await client.query("commit");
  }
  return advanced;
}

/** {@link advanceSequences}, with a warning if it advanced any. */
export async function repairSequences(client: pg.ClientBase, logger: Logger): Promise<void> {
  const sequences = await advanceSequences(client);
  if (sequences.length > 0)
    logger.warn("Sequences were behind their tables, and have been advanced", { sequences });
}

/**
 * Returns a function that repairs the sequences before a connection is first used, because a new connection can lead to a
 * database that has just been moved. It costs nothing while an earlier connection to the same database is open. If it
 * rejects, close the client.
 */
export function createSequenceGuard(logger: Logger): (client: pg.ClientBase) => Promise<void> {
  const instances = new Map<pg.ClientBase, string>();
  return async (client) => {
    if (instances.has(client)) return;
    const { instance } = factsOf(client)!;
    if (![...instances.values()].includes(instance)) await repairSequences(client, logger);
    instances.set(client, instance);
    client.once("end", () => instances.delete(client));
  };
}

/** The SQL for one {@link Behind} if the sequence is behind the values in `rows`, and otherwise for no row. */
function selectIfBehind({ sequence, column }: SequenceUse, rows: string): string {
  // The deliveries of a catch-up have 2^52 subtracted from their positions (../deliveries/create.ts).
  const value = sequence === POSITION ? `${column} & ((1::int8 << 52) - 1)` : column;
  return `
    select ${pg.escapeLiteral(sequence)} as sequence, highest::text
    from ${sequence}, (select max(${value}) as highest from ${rows} as used) as found
    where last_value + is_called::int <= highest`;
}
