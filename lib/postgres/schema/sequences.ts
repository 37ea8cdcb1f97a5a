import type pg from "pg";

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

const SAMPLE_ROWS = 1_000;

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
 * Names the sequences that are behind their column. The cost does not grow with the tables, because a column that does
 * not lead its primary key is only sampled.
 */
export async function findSequencesBehind(client: pg.ClientBase): Promise<readonly string[]> {
  const behind: string[] = [];
  for (const { sequence, table, column, backwards } of await listSequences(client)) {
    const last = `select ${column} from ${table} order by ${backwards} limit ${SAMPLE_ROWS}`;
    const sample = sequence === 'delivery."position"' ? `(${last}) union all (${WAITING_POSITIONS})` : last;
    const highest = await readHighest(client, column, `(${sample}) as sample`);
    if (await isBehind(client, sequence, highest)) behind.push(sequence);
  }
  return behind;
}

/**
 * If {@link findSequencesBehind} finds any, compares every sequence with its whole column, advances those that are
 * behind, and returns their names. It never moves one back, even while it is in use. After a failure, close the client.
 */
export async function advanceSequences(client: pg.ClientBase): Promise<readonly string[]> {
  if ((await findSequencesBehind(client)).length === 0) return [];
  const advanced: string[] = [];
  for (const { sequence, table, column } of await listSequences(client)) {
    const highest = await readHighest(client, column, table);
    if (!(await isBehind(client, sequence, highest))) continue;
    await client.query("begin");
    // This changes nothing, but blocks nextval until the commit. LOCK does not accept a sequence.
    await client.query(`alter sequence ${sequence} no cycle`);
    await client.query(`select setval($1, greatest(last_value, $2)) from ${sequence}`, [
      sequence,
      highest + MARGIN,
    ]);
    await client.query("commit");
    advanced.push(sequence);
  }
  return advanced;
}

async function readHighest(client: pg.ClientBase, column: string, from: string): Promise<bigint> {
  const { rows } = await client.query<{ max: string | null }>(`select max(${column})::text from ${from}`);
  return BigInt(rows[0]!.max ?? 0);
}

async function isBehind(client: pg.ClientBase, sequence: string, highest: bigint): Promise<boolean> {
  const text = `select from ${sequence} where last_value + is_called::int <= $1`;
  return (await client.query(text, [highest])).rowCount === 1;
}
