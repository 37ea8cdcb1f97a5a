import { type AggregateRequest } from "#core/aggregate/query.ts";
import { type AggregateQuery } from "#core/store/search.ts";
import { createParameters } from "#postgres/db/encoding/parameters.ts";
import { type Database } from "#postgres/db/pool.ts";
import { compileFilter } from "#postgres/filter/compile.ts";

// Answers an aggregation with PostgreSQL's own JSON parser, calendar, aggregates and sorting.

/** A request whose measures and percentiles all read one field. Paths have one member. */
export interface SqlRequest extends AggregateRequest {
  readonly groupBy: readonly string[];
  readonly percentileOf: string;
  readonly percentiles: readonly number[];
  readonly distinct: string;
  readonly orderBy: string;
}

/** A group, or all groups together. Decimals are in plain notation. */
export interface SqlTotals {
  readonly key: readonly (string | null)[];
  readonly count: number;
  readonly sum: string;
  readonly min: string | null;
  readonly max: string | null;
  /** In the order of the request. */
  readonly percentiles: readonly string[];
  readonly distinct: number;
}

const STRIDES: Readonly<Record<string, string>> = {
  minute: "1 minute",
  "5m": "5 minutes",
  "10m": "10 minutes",
  "15m": "15 minutes",
  "30m": "30 minutes",
  hour: "1 hour",
};
const DATES: Readonly<Record<string, string>> = { day: "YYYY-MM-DD", week: "YYYY-MM-DD", month: "YYYY-MM" };
const JSON_NUMBER = "^-?(0|[1-9][0-9]*)([.][0-9]+)?([eE][+-]?[0-9]+)?$";
const OFFSET = `case when shift = '0' then 'Z' when shift > '0' then to_char(shift, '+HH24:MI') else to_char(-shift, '-HH24:MI') end`;

function jsonOf(field: string): string {
  if (field.startsWith("data.")) return `payload -> '${field.slice("data.".length)}'`;
  return field.startsWith("ext.") ? `extensions -> '${field.slice("ext.".length)}'` : `to_jsonb(${field})`;
}

function textOf(field: string, ofNested: string): string {
  const json = `(${jsonOf(field)})`;
  return `case when jsonb_typeof(${json}) = 'number' then trim_scale(${json}::numeric)::text
    when jsonb_typeof(${json}) in ('object', 'array') then ${ofNested} else ${json} #>> '{}' end`;
}

function keyOf(name: string): string {
  if (name in DATES) return `to_char(date_trunc('${name}', local), '${DATES[name]}')`;
  if (!(name in STRIDES)) return textOf(name, "'{…}'");
  return `to_char(date_bin('${STRIDES[name]}', local, '2001-01-01'), 'YYYY-MM-DD"T"HH24:MI:SS') || ${OFFSET}`;
}

function orderOf({ groupBy, orderBy }: SqlRequest): string {
  const [name = "", direction = "asc"] = orderBy.split(" ");
  const byKey = groupBy.flatMap((each, at) => {
    const key = `key${at}`;
    // A period's time must be the same for all of its groups.
    if (each in DATES || each in STRIDES) return [`min(min(occurred_at)) over (partition by ${key})`];
    const isText = `${key} !~ '${JSON_NUMBER}'`;
    return [isText, `case when not (${isText}) then ${key}::numeric end`, `${key} collate "C"`];
  });
  if (name === "key") return byKey.map((each) => `${each} ${direction} nulls last`).join(", ");
  const special: Readonly<Record<string, string>> = {
    count: "count(*)",
    sum: "coalesce(sum(n), 0)",
    distinct: "count(distinct text)",
  };
  const value = name.startsWith("p") ? percentileOf(Number(name.slice(1))) : (special[name] ?? `${name}(n)`);
  return [`${value} ${direction} nulls last`, ...byKey].join(", ");
}

function percentileOf(rank: number): string {
  return `percentile_disc(${rank} / 100.0) within group (order by n)`;
}

/** The totals, the number of groups, and the groups up to the limit. */
export async function aggregateInSql(
  db: Database,
  { filter, now, plan }: AggregateQuery,
  request: SqlRequest,
): Promise<{
  readonly totals: SqlTotals;
  readonly groupCount: number;
  readonly groups: readonly SqlTotals[];
}> {
  const parameters = createParameters();
  const keys = request.groupBy.map((_, at) => `key${at}`).join(", ");
  const number = `(${jsonOf(request.percentileOf)})`;
  const values = `count(*)::int as count, trim_scale(coalesce(sum(n), 0))::text as sum,
    trim_scale(min(n))::text as min, trim_scale(max(n))::text as max, count(distinct text)::int as distinct,
    array_remove(array[${request.percentiles.map((rank) => `trim_scale(${percentileOf(rank)})::text`).join(", ")}], null) as percentiles`;
  const { rows } = await db.pool.query(
    parameters.statement(`
      with matching as materialized (
        select occurred_at, ${request.groupBy.map((name, at) => `${keyOf(name)} as key${at}`).join(", ")},
          ${textOf(request.distinct, "null")} as text,
          case jsonb_typeof(${number}) when 'number' then ${number}::numeric when 'string' then events.number_of(${number} #>> '{}') end as n
        from events.event,
          lateral (select case when data_form in ('j', 'J') then convert_from(coalesce(readable_data, data), 'UTF8')::jsonb end as payload offset 0) as parsed,
          lateral (select occurred_at at time zone ${parameters.bind(plan.timeZone, "text")} as local) as zoned,
          lateral (select local - (occurred_at at time zone 'UTC') as shift) as shifted
        where ${filter ? compileFilter(filter, { parameters, now }) : "true"}
      )
      select (select to_json(totals) from (select '{}'::text[] as key, ${values} from matching) as totals) as totals,
        (select count(*)::int from (select from matching group by ${keys}) as every) as "groupCount",
        to_json(array(select to_json(groups) from (
          select array[${keys}] as key, ${values} from matching group by ${keys} order by ${orderOf(request)} limit ${request.limit ?? "all"}
        ) as groups)) as groups`),
  );
  return rows[0];
}
