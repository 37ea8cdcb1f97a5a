import { isDeepStrictEqual } from "node:util";

import { type Client } from "@connectrpc/connect";

import { type AggregateResult, type SearchService } from "#gen/weir/v1/search_pb.ts";
import { type Database } from "#postgres/db/pool.ts";

import { END, SOURCES, TYPES } from "../search/events.ts";

/** A sum by one field, as a request and in plain SQL. */
export interface Question {
  readonly what: string;
  readonly request: { readonly filter: string; readonly sum: string; readonly groupBy: string[] };
  readonly sql: { readonly key: string; readonly value: string; readonly where: string };
  /** How many times as fast as its baseline it should be. */
  readonly target?: number;
}

/** The count and the sum of each group, by key. */
export type Answer = ReadonlyMap<string | null, string>;

function amounts(what: string, filter: string, where: string, target: number): Question {
  const request = { filter, sum: "data.amount", groupBy: ["data.currency"] };
  return { what, request, sql: { key: "currency", value: "amount", where }, target };
}

const minutesAgo = (minutes: number): string => new Date(END - minutes * 60_000).toISOString();
const [DAY, MINUTES] = [minutesAgo(1_440), minutesAgo(10_000)];

/** The sum of all events. */
export const ALL: Question = amounts("a sum by a payload field, of all events", "", "true", 200);

/** The questions that columns can answer. */
export const SUMS: readonly Question[] = [
  ALL,
  amounts("the same of a day", `time >= "${DAY}"`, `occurred_at >= '${DAY}'`, 100),
  amounts("the same of a type", `type = "${TYPES[1]}"`, `type = '${TYPES[1]}'`, 35),
  amounts("the same of a source", `source = "${SOURCES[6]}"`, `source = '${SOURCES[6]}'`, 15),
  {
    what: "a sum by minute, of 10,000 minutes",
    request: {
      filter: `time >= "${MINUTES}" AND time < "${minutesAgo(0)}"`,
      sum: "data.amount",
      groupBy: ["minute"],
    },
    sql: {
      key: `to_char(occurred_at at time zone 'UTC', 'YYYY-MM-DD"T"HH24:MI:00"Z"')`,
      value: "amount",
      where: `occurred_at >= '${MINUTES}' and occurred_at < '${minutesAgo(0)}'`,
    },
  },
  {
    what: "a sum by a payload field with 9,000 values",
    request: { filter: "", sum: "data.amount", groupBy: ["data.card.last4"] },
    sql: { key: "card ->> 'last4'", value: "amount", where: "true" },
  },
];

/** A path with an index has no column. */
export const SCAN: Question = {
  what: "a sum that must scan",
  request: { filter: "", sum: "data.items[0].qty", groupBy: ["data.currency"] },
  sql: {
    key: "currency",
    value: "(items -> 0 ->> 'qty')::numeric",
    where: "true",
  },
  target: 1.5,
};

/** Calls AggregateEvents. */
export async function aggregate(
  client: Client<typeof SearchService>,
  request: Parameters<Client<typeof SearchService>["aggregateEvents"]>[0],
): Promise<AggregateResult> {
  let result: AggregateResult | undefined;
  for await (const { message } of client.aggregateEvents(request, { timeoutMs: 0 }))
    if (message.case === "result") result = message.value;
  return result!;
}

/** The answer in a result of AggregateEvents. */
export function answerOf({ groups, storingBehind }: AggregateResult): Answer {
  if (storingBehind) throw new Error("The call waited for storing, so its time says nothing.");
  return new Map(
    groups.map(({ key: [key], count, sum }) => [
      key!.kind.case === "stringValue" ? key!.kind.value : null,
      `${count} ${sum}`,
    ]),
  );
}

/** Answers with one statement that parses each payload once, and that PostgreSQL may run in parallel. */
export async function askSql(db: Database, { sql: { key, value, where } }: Question): Promise<Answer> {
  const { rows } = await db.pool.query<{ key: string | null; totals: string }>(`
    select ${key} as key, count(*) || ' ' || trim_scale(coalesce(sum(${value}), 0)) as totals
    from events.event, jsonb_to_record(convert_from(data, 'UTF8')::jsonb) as payload (amount numeric, currency text, card jsonb, items jsonb, "shipTo" jsonb)
    where ${where} group by 1`);
  return new Map(rows.map((row) => [row.key, row.totals]));
}

/** Throws unless an answer is the expected one. */
export function checkAnswer({ what }: Question, answer: Answer, expected: Answer): void {
  if (isDeepStrictEqual(answer, expected)) return;
  const key = [...expected.keys(), ...answer.keys()].find((each) => answer.get(each) !== expected.get(each))!;
  throw new Error(
    `For ${what}, the group ${key} has the count and sum ${answer.get(key)}, but ${expected.get(key)} in plain SQL.`,
  );
}
