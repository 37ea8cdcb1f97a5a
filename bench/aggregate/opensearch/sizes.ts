import { type Installation } from "../../support/installation.ts";
import { printRow } from "../../support/report.ts";

const MAX_BYTES = 60;

/** Prints what the row groups take in PostgreSQL for each event: those that queries use, and the files of their table. */
export async function printGroupBytes(weir: Installation, what: string): Promise<void> {
  // A new table has the overhead of pages and indexes, but no dead rows.
  await weir.query("create temporary table live_group (like events.row_group including all)");
  await weir.query("insert into live_group select * from events.row_group where replaced_at is null");
  const events = await weir.count("select sum(events) from live_group");
  const groups = await weir.count("select count(*) from live_group");
  const live = (await weir.count("select pg_total_relation_size('live_group')")) / events;
  await weir.query("drop table live_group");
  const files = (await weir.count("select pg_total_relation_size('events.row_group')")) / events;
  printRow({
    what: `bytes in PostgreSQL for each event, ${what}`,
    measured: `${live.toFixed(1)} bytes in live row groups`,
    ratio: `${(live / MAX_BYTES).toFixed(2)} of the target`,
    target: `≤ ${MAX_BYTES} bytes`,
    isMet: live <= MAX_BYTES,
    notes: [
      `${files.toFixed(1)} bytes in the table's files, which also have the groups that were joined`,
      `${events.toLocaleString("en")} events in ${groups.toLocaleString("en")} groups`,
    ],
  });
}
