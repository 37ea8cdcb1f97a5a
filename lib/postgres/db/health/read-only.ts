import { shouldReplaceReadOnly } from "../sessions/login-backoff.ts";
import { type Database } from "../pool.ts";

/** Why a database rejects writes, and what to do about it. Both are complete sentences. */
export interface ReadOnlyCause {
  readonly message: string;
  readonly remedy: string;
}

/** What {@link READ_ONLY_STATE} returns. */
export interface ReadOnlyState {
  readonly isStandby: boolean;
  readonly isSessionReadOnly: boolean;
  /** ALTER DATABASE or ALTER ROLE has made new sessions read-only. Open ones follow as they are replaced. */
  readonly isDefaultReadOnly: boolean;
}

/** SQL: one {@link ReadOnlyState}. A role's setting overrides the database's, and the URL's overrides both. */
export const READ_ONLY_STATE = `
select pg_is_in_recovery() as "isStandby", current_setting('transaction_read_only')::bool as "isSessionReadOnly",
  case when (
    select split_part(setting, '=', 2)::bool from pg_db_role_setting, unnest(setconfig) as setting
    where setdatabase in (0, (select oid from pg_database where datname = current_database()))
      and setrole in (0, (select oid from pg_roles where rolname = session_user))
      and starts_with(setting, 'default_transaction_read_only=')
    order by setrole desc, setdatabase desc limit 1
  ) then (select source <> 'client' from pg_settings where name = 'default_transaction_read_only')
  else false end as "isDefaultReadOnly"`;

/** Undefined if the database accepts writes. */
export function readOnlyCause(state: ReadOnlyState): ReadOnlyCause | undefined {
  if (state.isStandby)
    return {
      message: "The database is read-only, because the server is a standby.",
      remedy: "Set WEIR_DATABASE_URL to the primary, or promote this server.",
    };
  if (!state.isSessionReadOnly && !state.isDefaultReadOnly) return undefined;
  return {
    message: "The database is read-only, because default_transaction_read_only is on.",
    remedy:
      "Turn it off for the server, the database and the role, or set WEIR_DATABASE_URL to the primary. Some providers turn it on when the disk is full.",
  };
}

/** Asks on the probe connection, which must not be read-only by its own options. Rejects if the database is unavailable. */
export async function findReadOnlyCause({ probes }: Database): Promise<ReadOnlyCause | undefined> {
  const client = await probes.connect();
  // A session keeps the default that it began with, so only a new one can see that the cause is gone.
  let shouldClose = true;
  try {
    const state = (await client.query<ReadOnlyState>(READ_ONLY_STATE)).rows[0]!;
    shouldClose = state.isSessionReadOnly && shouldReplaceReadOnly(client);
    return readOnlyCause(state);
  } finally {
    client.release(shouldClose);
  }
}
