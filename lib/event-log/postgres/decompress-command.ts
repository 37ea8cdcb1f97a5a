import { encodeArray } from "#postgres/db/encoding/binary-format.ts";
import { type Database } from "#postgres/db/pool.ts";
import { loadConfig } from "#runtime/config.ts";
import { silentLogger } from "#runtime/log.ts";

import { decompress, IS_COMPRESSED } from "./compression.ts";
import { openConnections, request } from "./connections.ts";

// `weir log decompress`. Readers get the same records before and after.

/** How many rows one statement looks at. A row can have megabytes. */
const CHUNK = 32;

const ENDS = `select id, end_offset as "end" from event_log.partition_range`;

const READ = `
select end_offset - record_count as first, end_offset as "end", case when ${IS_COMPRESSED} then records end as records
from event_log.batch where partition_id = $1 and end_offset <= $2 order by end_offset desc limit ${CHUNK}`;

// The bytes are compared because a failover can give an offset to another batch.
const REWRITE = `
update event_log.batch set records = ($4::bytea[])[array_position($2::int8[], end_offset)]
where partition_id = $1 and end_offset = any($2) and records = ($3::bytea[])[array_position($2, end_offset)]`;

interface BatchRow {
  readonly first: string;
  readonly end: string;
  readonly records: Buffer | null;
}

/** The partitions take turns and are read from their ends, so that the events that wait to be stored come first. */
async function decompressAll({ pool }: Database): Promise<number> {
  const { rows: turns } = await pool.query<{ id: number; end: string }>(ENDS);
  let count = 0;
  for (let turn = turns.shift(); turn !== undefined; turn = turns.shift()) {
    const { rows } = await pool.query<BatchRow>(READ, [turn.id, turn.end]);
    if (rows.length === CHUNK) turns.push({ id: turn.id, end: rows.at(-1)!.first });
    const found = rows.filter(({ records }) => records !== null);
    if (found.length === 0) continue;
    const stored = found.map(({ records }) => records!);
    const plain = found.map(({ records, first }) => decompress(records!, BigInt(first)));
    const values = [
      turn.id,
      found.map(({ end }) => end),
      encodeArray("bytea", stored),
      encodeArray("bytea", plain),
    ];
    count += (await pool.query(REWRITE, values)).rowCount ?? 0;
  }
  return count;
}

try {
  await using connections = openConnections(loadConfig(["database"]), silentLogger);
  const count = await request(connections, "Decompressing the event log", () =>
    decompressAll(connections.requests),
  );
  process.stdout.write(`Decompressed ${count} ${count === 1 ? "batch" : "batches"}.\n`);
} catch (error) {
  process.stderr.write(`${error instanceof Error ? error.message : String(error)}\n`);
  process.exitCode = 1;
}
