import { type Newest, newestOf, type NewestQuery } from "#core/store/log.ts";
import { encodeArray } from "#postgres/db/encoding/binary-format.ts";
import { millisSql } from "#postgres/db/encoding/columns.ts";
import { createParameters, type Parameters } from "#postgres/db/encoding/parameters.ts";
import { type Database } from "#postgres/db/pool.ts";
import { read } from "#postgres/db/read.ts";
import { compileFilter } from "#postgres/filter/compile.ts";
import { logStartTimes } from "#postgres/log/resets.ts";

import { compileTermLookup, type RequiredTerms, requiredTerms } from "../search/planner/required-terms.ts";
import { IS_IN_CURRENT_LOG } from "./current-log.ts";

// Finds the newest matches of each log partition. A backward scan soon finds frequent matches, but reads the whole look-back
// for rare ones. So it first scans only a sample of the newest records, and their share of matches decides how it goes on.
// For example, for the last 100 matches among ten million events in 12 partitions:
//
//   matches in the sample   a scan would read   the term index would give   it goes on with
//   5 %                     18,000 records      500,000 candidates          the scan
//   0.05 %                  1,194,000           5,000                       the term index

/** The records of each partition that are scanned first. */
const SAMPLE_RECORDS = 500n;
/**
 * A lookup in the term index gives up at this share of the records that the scan would read. The sample cannot foresee
 * matches that were once frequent, or candidates that fail the rest of the filter.
 */
const MAX_CANDIDATE_SHARE = 1 / 4;

/** A half-open range of a partition's offsets, and how many of its last matches are wanted. */
interface Span {
  readonly partition: number;
  readonly low: bigint;
  readonly high: bigint;
  readonly wanted: number;
}

interface Match {
  readonly partition: number;
  readonly offset: string;
  readonly millis: number;
}

interface Search extends NewestQuery {
  readonly db: Database;
  readonly topic: string;
  readonly signal: AbortSignal | undefined;
}

/** Implements `StoredLog.offsetsOfNewest`, for a query that has its visibility in its filter. */
export async function offsetsOfNewest(
  db: Database,
  topic: string,
  query: NewestQuery,
  signal?: AbortSignal,
): Promise<Newest> {
  const { filter, count, to, lookBack } = query;
  const search = { ...query, db, topic, signal };
  const spans = Array.from(to, ([partition, high]) => {
    return { partition, low: high > lookBack ? high - lookBack : 0n, high, wanted: count };
  });
  const terms = filter && requiredTerms(filter);
  const matches = await (terms === undefined ? scan(search, spans) : sampleFirst(search, spans, terms));
  const events = matches.map(({ partition, offset, millis }) => ({
    acceptTime: millis,
    position: { topic, partition, offset: BigInt(offset) },
  }));
  return newestOf(events, query);
}

async function sampleFirst(
  search: Search,
  spans: readonly Span[],
  terms: RequiredTerms,
): Promise<readonly Match[]> {
  const samples = spans.map(sampleOf);
  const recent = await scan(search, samples);
  const recentByPartition = Map.groupBy(recent, ({ partition }) => partition);
  const rest: Span[] = [];
  let recordsToScan = 0;
  for (const span of spans) {
    const found = recentByPartition.get(span.partition)?.length ?? 0;
    const older = { ...span, high: sampleOf(span).low, wanted: span.wanted - found };
    if (older.wanted === 0 || lengthOf(older) === 0) continue;
    rest.push(older);
    recordsToScan += Math.min(lengthOf(older), (Number(SAMPLE_RECORDS) * older.wanted) / found);
  }
  if (rest.length === 0) return recent;
  const sampledRecords = samples.reduce((sum, sample) => sum + lengthOf(sample), 0);
  const allRecords = spans.reduce((sum, { high }) => sum + Number(high), 0);
  const maxCandidates = Math.floor(recordsToScan * MAX_CANDIDATE_SHARE);
  const isRare = (allRecords * recent.length) / sampledRecords < maxCandidates;
  const indexed = isRare ? await lookUp(search, rest, terms, maxCandidates) : undefined;
  return [...recent, ...(indexed ?? (await scan(search, rest)))];
}

function sampleOf(span: Span): Span {
  const low = span.high - SAMPLE_RECORDS;
  return low > span.low ? { ...span, low } : span;
}

function lengthOf({ low, high }: Span): number {
  return Number(high - low);
}

/** Reads each span backwards, until it has the wanted matches. */
async function scan(search: Search, spans: readonly Span[]): Promise<readonly Match[]> {
  const parameters = createParameters();
  const { spansWithLogs, isInSpan, matches } = compileParts(search, spans, parameters);
  // `offset 0` forces a backward index scan that stops once there are enough matches, whatever the filter.
  const text = `
select partition, "offset", ${millisSql("receive_time")} as millis from ${spansWithLogs} cross join lateral (
  select partition, "offset", receive_time from (
    select * from events.event where partition = part and ${isInSpan} order by "offset" desc offset 0
  ) as event where ${matches} limit wanted
) as found`;
  return await read<Match>(search.db, { text, values: [...parameters.values] }, search.signal);
}

/** Like {@link scan}, with the term index. Undefined if more than `maxCandidates` stored events have the terms. */
async function lookUp(
  search: Search,
  spans: readonly Span[],
  terms: RequiredTerms,
  maxCandidates: number,
): Promise<readonly Match[] | undefined> {
  const parameters = createParameters();
  const { spansWithLogs, isInSpan, matches } = compileParts(search, spans, parameters);
  const limit = parameters.bind(maxCandidates + 1, "int8");
  const text = `
with candidate as materialized (
  select partition, "offset", receive_time, wanted, case when ${isInSpan} then ${matches} end as is_match
  from (select * from events.event where ${compileTermLookup(terms, parameters)} limit ${limit}) as event
  left join (${spansWithLogs}) on part = partition
), ranked as (
  select *, row_number() over (partition by partition order by "offset" desc) as nth from candidate where is_match
)
select coalesce((
  select json_agg(found) from (
    select partition, "offset"::text, ${millisSql("receive_time")} as millis from ranked where nth <= wanted
  ) as found
), '[]') as found
where (select count(*) from candidate) < ${limit}`;
  const statement = { text, values: [...parameters.values] };
  const [row] = await read<{ found: readonly Match[] }>(search.db, statement, search.signal);
  return row?.found;
}

/** The SQL that both statements share: a FROM item with a row for each span, and two conditions on the row `event`. */
function compileParts({ topic, filter, now }: Search, spans: readonly Span[], parameters: Parameters) {
  const { bind } = parameters;
  const column = <Key extends keyof Span>(key: Key): Span[Key][] => spans.map((span) => span[key]);
  const arrays = [
    bind(encodeArray("int4", column("partition")), "int4[]"),
    bind(encodeArray("int8", column("low")), "int8[]"),
    bind(encodeArray("int8", column("high")), "int8[]"),
    bind(encodeArray("int4", column("wanted")), "int4[]"),
  ];
  const name = bind(topic, "text");
  return {
    spansWithLogs: `unnest(${arrays.join(", ")}) as span (part, low, high, wanted)
      left join ${logStartTimes(name)} as log on log_partition = part`,
    isInSpan: `topic = ${name} and "offset" >= low and "offset" < high and ${IS_IN_CURRENT_LOG}`,
    matches: filter === undefined ? "true" : `(${compileFilter(filter, { parameters, now })}) is true`,
  };
}
