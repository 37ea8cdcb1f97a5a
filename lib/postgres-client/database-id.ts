const MAY_READ =
  "select pg_catalog.has_function_privilege('pg_catalog.pg_control_system()', 'execute') as value";
const ID = `select system_identifier || '/' || oid as value
  from pg_catalog.pg_control_system(), pg_catalog.pg_database where datname = pg_catalog.current_database()`;

/**
 * Returns what identifies a database under any address, role or pooler, and after a failover. Returns undefined if the
 * provider withholds it.
 *
 * @param query runs a statement in that database, and returns its rows.
 */
export async function readDatabaseId(
  query: (text: string) => Promise<readonly { readonly value: unknown }[]>,
): Promise<string | undefined> {
  const [mayRead] = await query(MAY_READ);
  if (mayRead!.value !== true) return undefined;
  const [id] = await query(ID);
  return String(id!.value);
}
