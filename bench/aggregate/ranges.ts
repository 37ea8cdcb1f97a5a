import { END, FREQUENT_TAG, SOURCES, TYPES } from "../search/events.ts";
import { type SearchServer, startSearchServer } from "../search/server.ts";
import { peakMebibytes } from "../support/process-usage.ts";
import { describeSpread, printRow } from "../support/report.ts";
import { timed } from "../support/rounds.ts";
import { spreadOf } from "../support/statistics.ts";
import { checkSummaries, inexactIn, type Search } from "./exact-summaries.ts";
import { type Queries } from "./queries.ts";
import { aggregate, type Question } from "./questions.ts";
import { checkAgainstSql } from "./repeated.ts";

// Compares summaries and sums of large ranges with those of a range or a filter that is cheap. Every call has another range
// or value than the one before. Each kind of call is warmed up and timed by itself, because together their columns would
// exceed the cache.

const HOUR_MS = 3_600_000;
const WEEK_HOURS = 7 * 24;
const CALLS_PER_ROUND = 5;
/** Warming up ends once so many calls in a row were no faster than an earlier one, or at the limit. */
const STEADY_CALLS = 5;
const MAX_WARM_UP_CALLS = 25;
const MAX_MEBIBYTES = 512;

/** A kind of call. The number of a call selects its range or value. */
interface Kind {
  readonly what: string;
  /** Returns the summaries that are not exact. */
  readonly call: (server: SearchServer, number: number) => Promise<readonly string[]>;
  /** Throws unless one call's answer is that of plain SQL. */
  readonly check: (server: SearchServer, queries: Queries) => Promise<void>;
  /** At most this many times as long as the first kind in its list. */
  readonly target?: number;
  /** A facet that has too many distinct values to be exact. */
  readonly sampled?: string;
}

interface Condition extends Pick<Search, "ownField"> {
  readonly filter: string;
  readonly sql: string;
}

function pick<T>(values: readonly T[], number: number): T {
  return values[number % values.length]!;
}

function summaries(
  what: string,
  hours: number,
  conditions: readonly Condition[] = [{ filter: "", sql: "true" }],
): Kind {
  const searchAt = (number: number): Search => {
    // Like `now-24h`, the range starts within an hour, and a little later each time.
    const from = new Date(END - hours * HOUR_MS + HOUR_MS / 4 + number * 1_000).toISOString();
    const { filter, sql, ...own } = pick(conditions, number);
    return {
      filter: `${filter} time >= "${from}"`,
      sql: { range: `occurred_at >= '${from}'`, condition: sql },
      ...own,
    };
  };
  return {
    what,
    call: async ({ client }, number) =>
      inexactIn(await client.searchEvents({ filter: searchAt(number).filter })),
    async check({ client }, { db }) {
      const search = searchAt(0);
      await checkSummaries(db, search, await client.searchEvents({ filter: search.filter }));
    },
  };
}

function ofWeek(what: string, conditions: readonly Condition[]): Kind {
  return {
    ...summaries(`all summaries of the week, with ${what}`, WEEK_HOURS, conditions),
    target: 12,
    sampled: "subject",
  };
}

const SUMMARIES: readonly Kind[] = [
  summaries("all summaries of 18 hours", 18),
  { ...summaries("all summaries of 24 hours", 24), target: 2 },
  ofWeek(
    "a tag",
    [FREQUENT_TAG, "eu", "web", "mobile", "batch"].map((tag) => ({
      filter: `tags:${tag}`,
      sql: `'${tag}' = any (tags)`,
      ownField: "tags",
    })),
  ),
  ofWeek(
    "a severity",
    Object.entries({ ERROR: 17, WARN: 13, INFO: 9 }).map(([name, lowest]) => ({
      filter: `severity >= ${name}`,
      sql: `severity >= ${lowest}`,
      ownField: "severity",
    })),
  ),
  ofWeek(
    "a payload value",
    ["paid", "open", "failed"].map((status) => ({
      filter: `data.status = ${status}`,
      sql: `position('"status":"${status}"' in data) > 0`,
    })),
  ),
];

const BY = {
  country: { field: "data.shipTo.country", sql: `"shipTo" ->> 'country'` },
  day: { field: "day", sql: "to_char(occurred_at at time zone 'UTC', 'YYYY-MM-DD')" },
} as const;

function sums(what: string, by: keyof typeof BY, conditionAt: (number: number) => Condition): Kind {
  const questionAt = (number: number): Question => {
    const { filter, sql } = conditionAt(number);
    const request = { filter, sum: "data.amount", groupBy: [BY[by].field] };
    return { what, request, sql: { key: BY[by].sql, value: "amount", where: sql } };
  };
  return {
    what,
    call: ({ client }, number) => aggregate(client, questionAt(number).request).then(() => []),
    check: ({ client }, queries) => checkAgainstSql(queries, client, questionAt(0)),
  };
}

function byDay(what: string, name: "type" | "source", values: readonly string[]): Kind {
  const conditions = values.map((value) => ({ filter: `${name} = "${value}"`, sql: `${name} = '${value}'` }));
  return { ...sums(`the sum by day of ${what}`, "day", (number) => pick(conditions, number)), target: 0.6 };
}

const SUMS: readonly Kind[] = [
  sums("the sum of all by country", "country", (number) => {
    const end = new Date(END + number * 1_000).toISOString();
    return { filter: `time < "${end}"`, sql: `occurred_at < '${end}'` };
  }),
  byDay("a type", "type", TYPES.filter((type) => /order|payment/.test(type)).slice(0, 5)),
  byDay("a common source", "source", SOURCES.slice(0, 5)),
  byDay("a rare source", "source", SOURCES.slice(-5)),
  {
    ...sums("the sum by country with data.amount > n", "country", (number) => {
      const amount = pick([100, 5, 2_500, 20, 800], number) + number / 100;
      return { filter: `data.amount > ${amount}`, sql: `amount > ${amount}` };
    }),
    target: 1.5,
  },
];

/** Times the summaries and sums of large ranges on one server. */
export async function measureRanges(queries: Queries): Promise<void> {
  await using server = await startSearchServer(queries.store);
  for (const kinds of [SUMMARIES, SUMS]) {
    let baselineMs: number | undefined;
    for (const kind of kinds) {
      const { firstMs, took, inexact } = await measure(server, kind, queries.rounds);
      if (queries.against !== undefined) await kind.check(server, queries);
      const spread = spreadOf(took);
      baselineMs ??= spread.median;
      const ratio = spread.median / baselineMs;
      const peak = peakMebibytes(server.pid);
      const isExact = inexact.every((each) => each === kind.sampled);
      printRow({
        what: kind.what,
        measured: `${describeSpread(spread)} ms, and ${Math.round(firstMs)} ms for the first call`,
        ratio: `${ratio.toFixed(2)} times as long as ${kinds[0]!.what}`,
        target: `${kind.target === undefined ? "" : `≤ ${kind.target}, `}exact, and within ${MAX_MEBIBYTES} MiB`,
        isMet: ratio <= (kind.target ?? Infinity) && isExact && peak <= MAX_MEBIBYTES,
        notes: [
          `not exact: ${inexact.join(", ") || "nothing"}; the server's peak memory so far: ${Math.round(peak)} MiB`,
        ],
      });
    }
  }
}

async function measure(server: SearchServer, { call, sampled }: Kind, rounds: number) {
  let calls = 0;
  const inexact = new Set<string>();
  const timeCall = (): Promise<number> =>
    timed(1, async () => {
      calls += 1;
      for (const each of await call(server, calls)) inexact.add(each);
    });
  const warmUp = [await timeCall()];
  const isSteady = (): boolean => warmUp.indexOf(Math.min(...warmUp)) < warmUp.length - STEADY_CALLS;
  // While the cache is still filling, summaries may run out of time, and all those calls take equally long.
  const hasTimedOut = (): boolean => inexact.values().some((each) => each !== sampled);
  while (warmUp.length < MAX_WARM_UP_CALLS && (!isSteady() || hasTimedOut())) {
    inexact.clear();
    warmUp.push(await timeCall());
  }
  inexact.clear();
  const took: number[] = [];
  while (took.length < rounds * CALLS_PER_ROUND) took.push(await timeCall());
  return { firstMs: warmUp[0]!, took, inexact: [...inexact] };
}
