import { globSync } from "node:fs";

import { is } from "drizzle-orm";
import { getTableConfig, PgTable } from "drizzle-orm/pg-core";
import { expect, test } from "vitest";

import { useDatabase } from "../../support/postgres/fixture.ts";

const suite = useDatabase();

const FOLDER = new URL("../../../", import.meta.url);

interface Column {
  readonly type: string;
  readonly notNull: boolean;
  readonly hasDefault: boolean;
}

interface Table {
  readonly name: string;
  readonly columns: Readonly<Record<string, Column>>;
  readonly primaryKey: readonly string[];
}

// Drizzle names every column that it knows. So a column that the next release drops is marked as unused, and has no definition.
const MIGRATED_TABLES = `
select nspname || '.' || relname as name,
  (
    select json_object_agg(attname, json_build_object(
      'type', format_type(atttypid, atttypmod), 'notNull', attnotnull, 'hasDefault', atthasdef or attidentity <> ''
    ))
    from pg_attribute where attrelid = c.oid and attnum > 0 and not attisdropped
      and coalesce(col_description(attrelid, attnum), '') not like 'Unused, %'
  ) as columns,
  array(
    select attname::text from pg_constraint join pg_attribute on attrelid = conrelid and attnum = any(conkey)
    where conrelid = c.oid and contype = 'p' order by array_position(conkey, attnum)
  ) as "primaryKey"
from pg_class c join pg_namespace n on n.oid = relnamespace
where nspname || '.' || relname = any($1)`;

async function definedTables(): Promise<Table[]> {
  const files = globSync("lib/postgres/schema/tables/*.ts", { cwd: FOLDER });
  const modules = await Promise.all(
    files.map((file) => import(new URL(file, FOLDER).href) as Promise<object>),
  );
  return modules
    .flatMap((module): unknown[] => Object.values(module))
    .filter((value) => is(value, PgTable))
    .map(describeTable);
}

function describeTable(table: PgTable): Table {
  const { schema = "public", name, columns, primaryKeys } = getTableConfig(table);
  const key = primaryKeys[0]?.columns ?? columns.filter((column) => column.primary);
  return {
    name: `${schema}.${name}`,
    columns: Object.fromEntries(
      columns.map((column) => [
        column.name,
        {
          type: column.getSQLType(),
          notNull: column.notNull,
          hasDefault: column.hasDefault || column.generated !== undefined,
        },
      ]),
    ),
    primaryKey: key.map((column) => column.name),
  };
}

function byName(tables: readonly Table[]): Table[] {
  return tables.toSorted((a, b) => a.name.localeCompare(b.name));
}

test("each Drizzle table has the columns and the primary key of the migrated table", async () => {
  const defined = await definedTables();
  const names = defined.map(({ name }) => name);
  expect(names).toContain("delivery.delivery");
  const { rows: migrated } = await suite.db.pool.query<Table>(MIGRATED_TABLES, [names]);
  expect(
    byName(defined),
    "The migrations are authoritative: update lib/postgres/schema/tables/ to match them.",
  ).toEqual(byName(migrated));
});
