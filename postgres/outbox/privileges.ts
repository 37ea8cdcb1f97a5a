import { type Finding } from "#runtime/finding.ts";

import { type OutboxDatabase } from "./database.ts";

/** The relay's grants in docs/outbox.md. */
const PRIVILEGES: Readonly<Record<string, readonly string[]>> = {
  outbox: ["select", "insert", "update", "delete"],
  relays: ["select", "insert", "update", "delete"],
  published: ["select", "insert", "delete"],
  poisoned: ["select", "insert", "delete"],
};

// Reads only the catalog, so that it works without any grant.
const INSPECT = `
select quote_ident(current_user) as role, current_setting('transaction_read_only')::bool as "isReadOnly",
  array(
    select 'usage on schema weir' where not has_schema_privilege(weir.oid, 'usage')
    union all
    select format('%s on weir.%s', string_agg(privilege, ', '), name)
    from unnest($1::text[], $2::text[]) as needed (name, privilege)
    join pg_class on relnamespace = weir.oid and relname = name
    where not has_table_privilege(pg_class.oid, privilege) group by name
    union all
    select format('execute on function weir.%s', proname) from pg_proc
    where pronamespace = weir.oid and proname in ('record_event', 'record_event_bytes')
      and not has_function_privilege(pg_proc.oid, 'execute')
  ) as missing
from pg_namespace as weir where nspname = 'weir'`;

interface Inspection {
  readonly role: string;
  readonly isReadOnly: boolean;
  /** The missing privileges, each as it is written in a GRANT statement. */
  readonly missing: readonly string[];
}

/**
 * Checks that the relay can write to an outbox, without writing. Finds nothing if the outbox is unavailable or not
 * installed, which `diagnosePostgres` reports.
 */
export async function checkRelayPrivileges(db: OutboxDatabase): Promise<Finding[]> {
  const check = `Outbox ${db.id} privileges`;
  const needed = Object.entries(PRIVILEGES).flatMap(([table, list]) => list.map((each) => [table, each]));
  const values = [needed.map(([table]) => table), needed.map(([, privilege]) => privilege)];
  const found = await db
    .transaction((tx) => tx.query<Inspection>({ text: INSPECT, values }))
    .catch(() => undefined);
  if (found?.rows[0] === undefined) return [];
  const { role, isReadOnly, missing } = found.rows[0];
  if (isReadOnly) {
    const remedy = "Set its URL in WEIR_OUTBOXES to the primary, with a role that can write.";
    return [{ check, status: "problem", message: "The database is read-only.", remedy }];
  }
  if (missing.length === 0)
    return [{ check, status: "ok", message: `The role ${role} has all that the relay needs.` }];
  const remedy = `Run as the owner: ${missing.map((privilege) => `grant ${privilege} to ${role};`).join(" ")}`;
  return [{ check, status: "problem", message: `The role ${role} lacks some that the relay needs.`, remedy }];
}
