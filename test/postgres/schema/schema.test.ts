import { readdirSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";

import { findPgDump, run } from "../../support/programs/find.ts";
import { useDatabase } from "../../support/postgres/fixture.ts";

const suite = useDatabase();
const pgDump = findPgDump();

const FOLDER = join(import.meta.dirname, "../../../lib/postgres/schema/ddl");
const UPDATE = "npm test -- postgres/schema/schema.test --update";

const SCHEMAS = `
select nspname as name from pg_namespace where nspname not in ('information_schema', 'public') and nspname !~ '^pg_'`;

const DATED_PARTITIONS = `
select oid::regclass::text as name from pg_class where pg_get_expr(relpartbound, oid) <> 'DEFAULT'`;

// The index of a partition is described by its parent.
const INDEXES_WITHOUT_COMMENT = `
select oid::regclass::text as name from pg_class
where relkind in ('i', 'I') and not relispartition and relnamespace::regnamespace::text in (${SCHEMAS})
  and obj_description(oid, 'pg_class') is null`;

/** pg_dump's random key, its versions, its session settings, and the banner above each statement. */
const NOISE = /^(\\(un)?restrict .*|-- Dumped .*|SET .*;|SELECT pg_catalog\.set_config.*|--\n-- .*\n--)\n/gm;

/** The bundled PostgreSQL itself gives each column a version. No migration sets it. */
const COLUMN_VERSIONS = /^ALTER .* SET \(pg_attver=\d+\);\n/gm;

async function selectNames(query: string): Promise<string[]> {
  const { rows } = await suite.db.pool.query<{ name: string }>(query);
  return rows.map(({ name }) => name).toSorted();
}

async function dump(schema: string): Promise<string> {
  const excluded = (await selectNames(DATED_PARTITIONS)).map((name) => `--exclude-table=${name}`);
  const options = ["--schema-only", "--no-owner", `--schema=${schema}`, ...excluded];
  const statements = (await run(pgDump!, [...options, suite.url]))
    .replaceAll(NOISE, "")
    .replaceAll(COLUMN_VERSIONS, "")
    .replaceAll(/\n{3,}/g, "\n\n")
    .replaceAll("\n\nCOMMENT ON", "\nCOMMENT ON");
  return `-- Generated from migrations/ for reading. To update it, run: ${UPDATE}\n\n${statements.trim()}\n`;
}

test("every index has a comment that names the query it serves", async () => {
  expect(await selectNames(INDEXES_WITHOUT_COMMENT), "Add `comment on index` in a migration.").toEqual([]);
});

describe.skipIf(pgDump === undefined)("the DDL files", () => {
  test("match the migrated database", async () => {
    const schemas = await selectNames(SCHEMAS);
    for (const schema of schemas) {
      await expect(await dump(schema), `If the change is intended, run: ${UPDATE}`).toMatchFileSnapshot(
        join(FOLDER, `${schema}.sql`),
      );
    }
    expect(schemas.map((schema) => `${schema}.sql`)).toEqual(expect.arrayContaining(readdirSync(FOLDER)));
  });

  test("show identity columns, view queries, enum values and comments", async () => {
    await suite.db.pool.query(`
      create table public.ticket (id bigint generated always as identity);
      create view public.answer as select 42 as value;
      create type public.mood as enum ('good');
      comment on view public.answer is 'The answer.'`);
    const ddl = await dump("public");
    for (const part of ["GENERATED ALWAYS AS IDENTITY", "SELECT 42 AS value", "'good'", "'The answer.'"])
      expect(ddl).toContain(part);
  });
});
