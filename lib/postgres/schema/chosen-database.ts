import { readDatabaseUrl } from "#core/database-url.ts";
import { chosenDatabaseVariable } from "#runtime/config.ts";

import { type Tx } from "../db/tx.ts";

/** What to do about a {@link ForeignDatabaseError}. */
export const FOREIGN_DATABASE_REMEDY = "Create a database for Weir, and set WEIR_DATABASE_URL to it.";

/** DATABASE_URL names a database that another application uses. */
export class ForeignDatabaseError extends Error {
  override readonly name = "ForeignDatabaseError";
  /** The message without its remedy. */
  readonly problem: string;

  constructor(problem: string) {
    super(`${problem} ${FOREIGN_DATABASE_REMEDY}`);
    this.problem = problem;
  }
}

// One statement, so that it cannot see the tables of a concurrent first migration without its history. Hosts install
// extensions in new databases, so their tables and views do not count.
const CONTENTS = `
with relation as (
  select pg_class.oid, format('%I.%I', nspname, relname) as name
  from pg_class join pg_namespace on pg_namespace.oid = relnamespace
  where relkind in ('r', 'p', 'v', 'm', 'f') and nspname !~ '^(pg_|information_schema$)'
    and not exists (
      select from pg_depend where classid = 'pg_class'::regclass and objid = pg_class.oid and deptype = 'e'
    )
)
select current_database() as database, min(name) as "foreignTable" from relation
where not exists (
  select from relation join pg_attribute on attrelid = relation.oid
  where name = 'migration.applied' and attname = 'sha256'
)`;

/**
 * If DATABASE_URL is set, returns which database `db` is connected to at `url`, and which variable named it. The text has
 * no credentials.
 *
 * @throws ForeignDatabaseError if only DATABASE_URL names the database, and it is neither empty nor Weir's.
 */
export async function checkChosenDatabase(db: Pick<Tx, "query">, url: string): Promise<string | undefined> {
  const variable = chosenDatabaseVariable();
  if (variable === undefined) return undefined;
  const { rows } = await db.query<{ database: string; foreignTable: string | null }>({ text: CONTENTS });
  const { database, foreignTable } = rows[0]!;
  const place = describePlace(database, url);
  if (variable === "DATABASE_URL" && foreignTable !== null)
    throw new ForeignDatabaseError(
      `DATABASE_URL names the database ${place}, which has another application's tables, such as ${foreignTable}. Nothing was changed.`,
    );
  return `${place}, from ${variable}`;
}

/** Names the database that `db` is connected to at `url`, as in "weir at db.example:5432". The text has no credentials. */
export async function describeDatabase(db: Pick<Tx, "query">, url: string): Promise<string> {
  const { rows } = await db.query<{ database: string }>({ text: "select current_database() as database" });
  return describePlace(rows[0]!.database, url);
}

function describePlace(database: string, url: string): string {
  return `${database} at ${readDatabaseUrl(url).host || "the default host"}`;
}
