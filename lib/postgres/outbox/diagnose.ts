import type pg from "pg";

import { IS_CURRENT_SQL, IS_VERSION_2_SQL } from "#core/outbox/install-sql.ts";
import { Client } from "#postgres-client/client.ts";
import { TlsError, tlsRemedy } from "#postgres-client/tls.ts";
import { type Config } from "#runtime/config.ts";
import { type Finding } from "#runtime/finding.ts";
import { weirCommand } from "#runtime/installation.ts";
import { type OutboxLocation } from "#runtime/settings/outbox.ts";

import { inspectConnection } from "../db/sessions/connection.ts";
import { OutboxError } from "./database.ts";
import { listWatchedTables } from "./watches.ts";

const TIMEOUT_MS = 5_000;

/** The relay's grants in docs/guides/outbox.md. */
const PRIVILEGES: Readonly<Record<string, readonly string[]>> = {
  outbox: ["select", "insert", "update", "delete"],
  relays: ["select", "insert", "update", "delete"],
  published: ["select", "insert", "delete"],
  poisoned: ["select", "insert", "delete"],
};

const outdated = ({ isVersion2 }: Inspection): { message: string; remedy: string } => ({
  message: `Its schema is from an older Weir. It is relayed, but ${isVersion2 ? "lacks fixes that prevent lost work, such as the check for two subscriptions with one inbox name" : "lacks a security fix"}.`,
  remedy: `Upgrade it: run \`${weirCommand("outbox install URL")}\` as the role that installed it.`,
});

// Reads only the catalog, so that it works without any grant.
const INSPECT = `
select quote_ident(current_user) as role, current_setting('transaction_read_only')::bool as "isReadOnly",
  ${IS_VERSION_2_SQL} as "isVersion2", ${IS_CURRENT_SQL} as "isCurrent",
  (select count(*)::int4 from pg_class where relnamespace = weir.oid and relname = any($1)) as tables,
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
  readonly isVersion2: boolean;
  readonly isCurrent: boolean;
  readonly tables: number;
  /** The missing privileges, each as it is written in a GRANT statement. */
  readonly missing: readonly string[];
}

/**
 * Checks that each outbox is reachable, up to date and writable, that its watches are sound, and that its pooler suits
 * the settings. Changes nothing and never rejects.
 */
export function diagnoseOutboxes({
  database,
  outbox,
}: Pick<Config, "database" | "outbox">): Promise<Finding[]> {
  return Promise.all(
    outbox.outboxes.map((location) => diagnoseOutbox(location, outbox.listen, database.connectTimeoutMs)),
  );
}

async function diagnoseOutbox(
  { id, url }: OutboxLocation,
  listen: boolean,
  connectTimeoutMs: number,
): Promise<Finding> {
  const check = `Outbox ${id}`;
  let client: pg.Client | undefined;
  try {
    client = new Client({
      connectionString: url,
      application_name: "weir doctor",
      connectionTimeoutMillis: connectTimeoutMs,
      query_timeout: TIMEOUT_MS,
    });
    // A lost connection also fails the statement that is running.
    client.on("error", () => {});
    await client.connect();
    const { pooling } = await inspectConnection(client, url, connectTimeoutMs);
    const needed = Object.entries(PRIVILEGES).flatMap(([table, list]) => list.map((each) => [table, each]));
    const values = [needed.map(([table]) => table), needed.map(([, privilege]) => privilege)];
    const [found] = (await client.query<Inspection>(INSPECT, values)).rows;
    const problem = findProblem(found);
    if (problem !== undefined) return { check, status: "problem", ...problem };
    if (!found!.isCurrent) return { check, status: "note", ...outdated(found!) };
    const unsound = (await listWatchedTables(client)).filter((watch) => watch.problem !== "");
    if (unsound.length > 0) {
      const others =
        unsound.length > 1 ? ` \`${weirCommand("outbox list")}\` shows ${unsound.length - 1} more.` : "";
      const message = `The watched table ${unsound[0]!.table} needs attention.${others}`;
      return { check, status: "note", message, remedy: unsound[0]!.problem };
    }
    if (pooling !== "transaction" || !listen)
      return { check, status: "ok", message: "It is installed, and the relay has its privileges." };
    const message = "Its pooler is in transaction mode, so relays get no notifications and only poll.";
    const remedy = "Connect directly for lower latency, or set WEIR_OUTBOX_LISTEN=false.";
    return { check, status: "note", message, remedy };
  } catch (error) {
    const message = `Cannot query its database: ${new OutboxError(error instanceof TlsError ? error.cause : error).message}.`;
    const remedy = tlsRemedy(error, "WEIR_OUTBOXES") ?? "Check its URL in WEIR_OUTBOXES.";
    return { check, status: "problem", message, remedy };
  } finally {
    // Not awaited: a server that has stopped responding would never confirm it.
    client?.end().catch(() => undefined);
  }
}

/** @param found undefined if the schema does not exist. */
function findProblem(found: Inspection | undefined): { message: string; remedy: string } | undefined {
  if (found === undefined || found.tables < Object.keys(PRIVILEGES).length)
    return {
      message: "It is not installed.",
      remedy: `Run \`${weirCommand("outbox install URL")}\` as the database's owner.`,
    };
  const { role, isReadOnly, missing } = found;
  if (isReadOnly) {
    const remedy = "Set its URL in WEIR_OUTBOXES to the primary, with a role that can write.";
    return { message: "Its database is read-only.", remedy };
  }
  if (missing.length === 0) return undefined;
  const grants = missing.map((privilege) => `grant ${privilege} to ${role};`).join(" ");
  return {
    message: `The role ${role} lacks privileges that the relay needs.`,
    remedy: `Run \`${grants}\` as the owner.`,
  };
}
