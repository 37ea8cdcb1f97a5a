import { type Database } from "#postgres/db/pool.ts";

/** SQL: an object's comment as a line to put above it, or nothing if it has none. */
const commentLine = (description: string): string => `coalesce('-- ' || ${description} || chr(10), '')`;
const commentOn = (oid: string, catalog: string): string =>
  commentLine(`obj_description(${oid}, '${catalog}')`);

const RELATIONS = `
select format('%I.%I', nspname, relname) as name, ${commentOn("c.oid", "pg_class")} as comment,
  case when relkind = 'p' then ' partitioned by ' || pg_get_partkeydef(c.oid) else '' end
  || case when relispartition then format(' partition of %s %s', inhparent::regclass, pg_get_expr(relpartbound, c.oid)) else '' end
  || case when reloptions is null then '' else format(' with (%s)', array_to_string(reloptions, ', ')) end as traits,
  array(
    select case when relispartition then '' else ${commentLine("col_description(attrelid, attnum)")} end
      || format('%I %s', attname, format_type(atttypid, atttypmod))
      || case when attcollation <> typcollation then format(' collate %s', attcollation::regcollation) else '' end
      || case when attnotnull then ' not null' else '' end
      || coalesce(' default ' || pg_get_expr(adbin, adrelid), '')
      || case when attstorage <> typstorage then format(' storage %s', attstorage) else '' end
    from pg_attribute join pg_type t on t.oid = atttypid left join pg_attrdef on adrelid = attrelid and adnum = attnum
    where attrelid = c.oid and attnum > 0 and not attisdropped order by attnum
  ) as columns,
  array(
    select format('constraint %I %s', conname, pg_get_constraintdef(oid)) from pg_constraint
    where conrelid = c.oid and contype <> 'n' order by conname
  ) as constraints,
  array(
    select ${commentOn("i.oid", "pg_class")} || pg_get_indexdef(indexrelid)
    from pg_index join pg_class i on i.oid = indexrelid
    where indrelid = c.oid order by i.relname
  ) as indexes
from pg_class c join pg_namespace n on n.oid = relnamespace left join pg_inherits on inhrelid = c.oid
where IS_WEIR_SCHEMA and relkind in ('r', 'p') and (not relispartition or pg_get_expr(relpartbound, c.oid) = 'DEFAULT')
order by nspname, relname`;

// Everything that is not a table is at least named, so that no schema change goes unnoticed.
const OTHERS = `
select format('relation %I.%I of kind %s', nspname, relname, relkind) as line, ${commentOn("c.oid", "pg_class")} as comment
from pg_class c join pg_namespace n on n.oid = relnamespace where IS_WEIR_SCHEMA and relkind not in ('r', 'p', 'i', 'I', 't')
union all
select pg_get_functiondef(p.oid), ${commentOn("p.oid", "pg_proc")}
from pg_proc p join pg_namespace n on n.oid = pronamespace where IS_WEIR_SCHEMA
union all
select pg_get_triggerdef(t.oid), ${commentOn("t.oid", "pg_trigger")}
from pg_trigger t join pg_class c on c.oid = tgrelid
join pg_namespace n on n.oid = relnamespace where IS_WEIR_SCHEMA and not tgisinternal and tgparentid = 0
union all
select format('type %I.%I', nspname, typname), ${commentOn("t.oid", "pg_type")}
from pg_type t join pg_namespace n on n.oid = typnamespace
where IS_WEIR_SCHEMA and typtype in ('e', 'd', 'r')
order by 1`;

const IS_WEIR_SCHEMA = "nspname not in ('information_schema', 'public') and nspname !~ '^pg_'";

interface Relation {
  readonly name: string;
  readonly comment: string;
  readonly traits: string;
  readonly columns: readonly string[];
  readonly constraints: readonly string[];
  readonly indexes: readonly string[];
}

/**
 * Renders the schema as text from the catalog: every table with its columns, constraints and indexes, then all other
 * objects, each below its comment. Monthly partitions are omitted because they depend on the date. Unlike the
 * pinned pg_dump, it also works on a newer PostgreSQL.
 */
export async function renderSchema(db: Database): Promise<string> {
  const { rows: relations } = await db.pool.query<Relation>(
    RELATIONS.replaceAll("IS_WEIR_SCHEMA", IS_WEIR_SCHEMA),
  );
  const { rows: others } = await db.pool.query<{ line: string; comment: string }>(
    OTHERS.replaceAll("IS_WEIR_SCHEMA", IS_WEIR_SCHEMA),
  );
  const blocks = relations.map(({ name, comment, traits, columns, constraints, indexes }) =>
    [
      `${comment}table ${name}${traits}`,
      ...[...columns, ...constraints, ...indexes].map((line) => line.replaceAll(/^/gm, "  ")),
    ].join("\n"),
  );
  return `${[...blocks, ...others.map(({ line, comment }) => comment + line)].join("\n\n")}\n`;
}
