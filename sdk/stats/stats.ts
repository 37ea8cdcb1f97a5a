import { type MessageInitShape } from "@bufbuild/protobuf";
import { timestampDate } from "@bufbuild/protobuf/wkt";
import { type Client, ConnectError } from "@connectrpc/connect";
import { MEASURES, TIME_UNITS } from "../../lib/core/aggregate/names.ts";
import { checkKeys } from "../checks.ts";
import { type PlainEvent } from "../cloudevents/plain-event.ts";
import { type Event } from "../gen/weir/v1/event_pb.ts";
import {
  type AggregateEventsRequestSchema,
  type AggregateGroup,
  type AggregateResult,
  type SearchService,
} from "../gen/weir/v1/search_pb.ts";
import { startCall, TRUNCATED } from "../rpc/call.ts";
import { type WeirError, weirErrorOf } from "../rpc/error.ts";
import { backoffMs, isRetryable } from "../rpc/retry.ts";
import { pause } from "../waits.ts";
import { StatsError } from "./stats-error.ts";
import { localTimeZone, type TimeZone } from "./time-zone.ts";
import { type Stats, type StatsQuery, type StatsTotals } from "./types.ts";

/** What {@link requestStats} needs from a client. */
export interface StatsSource {
  readonly search: Client<typeof SearchService>;
  /** Whether each call of `search` gets a new token. */
  readonly hasFreshTokens?: boolean;
  /** Converts a group's latest event. */
  readonly toEvent: (event: Event) => PlainEvent;
}

type Request = MessageInitShape<typeof AggregateEventsRequestSchema>;

const LIMIT_REASONS = ["TOO_MANY_GROUPS", "GROUP_KEYS_TOO_LONG", "RESULT_TOO_LARGE"];
const MAX_ATTEMPTS = 7;
const FIELDS = [...MEASURES, "percentileOf", "distinct"] as const;

/** Implements `WeirClient.stats`. */
export async function requestStats(
  { search, hasFreshTokens = false, toEvent }: StatsSource,
  query: StatsQuery = {},
  options: { readonly signal?: AbortSignal | undefined } = {},
): Promise<Stats> {
  checkQuery(query);
  checkKeys(options, ["signal"]);
  const { signal } = options;
  const zone = timeZoneOf(query);
  const request = toRequest(query, zone);
  for (let attempts = 1; ; attempts++) {
    try {
      const result = await aggregate(search, request, query.onProgress, signal);
      return toStats(result, query, zone, toEvent);
    } catch (error) {
      signal?.throwIfAborted();
      const failure = weirErrorOf(error);
      if (failure === undefined) throw error;
      // A new token helps if the old one expired during the call. Otherwise the call would run out of time again.
      const mayHelp =
        failure.reason === "DEADLINE_EXCEEDED"
          ? hasFreshTokens && attempts === 1
          : isRetryable(failure, { hasFreshTokens });
      if (!mayHelp || attempts === MAX_ATTEMPTS) throw explain(error as ConnectError, failure);
      await pause(backoffMs(attempts, failure.retryAfterMs), signal);
    }
  }
}

function checkQuery(query: StatsQuery): void {
  checkKeys(query, [
    "filter",
    ...FIELDS,
    "percentiles",
    "limit",
    "orderBy",
    "latest",
    "by",
    "timeZone",
    "onProgress",
  ]);
  const { filter = "", by = [], latest = false, percentiles, limit, orderBy = "" } = query;
  if (typeof filter !== "string") throw new TypeError("filter must be a string");
  for (const name of FIELDS)
    if (query[name] !== undefined && typeof query[name] !== "string")
      throw new TypeError(`${name} must be one field, such as "data.amount"`);
  if (typeof latest !== "boolean") throw new TypeError("latest must be true or false");
  if (!Array.isArray(by) || by.some((name) => typeof name !== "string"))
    throw new TypeError('by must be an array of fields, such as ["data.currency"]');
  // The server would read an empty list as the default ranks, and a limit of 0 as none.
  const isRanks = Array.isArray(percentiles) && percentiles.length > 0 && percentiles.every(Number.isFinite);
  if (percentiles !== undefined && !isRanks)
    throw new TypeError("percentiles must be an array of numbers, such as [50, 95]");
  if (limit !== undefined && !(Number.isInteger(limit) && limit > 0 && limit < 2 ** 31))
    throw new TypeError("limit must be a whole number from 1 to 100,000");
  if (typeof orderBy !== "string") throw new TypeError('orderBy must be a string, such as "count desc"');
}

function timeZoneOf({ by = [], timeZone }: StatsQuery): TimeZone | undefined {
  if (!TIME_UNITS.some((unit) => by.includes(unit))) return undefined;
  return timeZone ? { name: timeZone, id: timeZone } : localTimeZone();
}

function toRequest(query: StatsQuery, zone: TimeZone | undefined): Request {
  const { filter = "", by = [], percentiles = [], latest = false, limit = 0, orderBy = "" } = query;
  const { sum, avg, min, max, percentileOf, distinct } = query;
  const values = { sum, avg, min, max, percentileOf, percentiles: [...percentiles], distinct, latest };
  return { filter, groupBy: [...by], timeZone: zone?.id ?? "", ...values, limit, orderBy };
}

/** Returns the result with all its groups, including those that came before it. */
async function aggregate(
  search: StatsSource["search"],
  request: Request,
  onProgress: StatsQuery["onProgress"],
  signal: AbortSignal | undefined,
): Promise<AggregateResult> {
  signal?.throwIfAborted();
  const call = startCall(signal, 0);
  const chunks: AggregateGroup[][] = [];
  let searchedTo = new Date();
  let result: AggregateResult | undefined;
  try {
    for await (const { message } of search.aggregateEvents(request, { signal: call.signal, timeoutMs: 0 })) {
      if (message.case === "chunk") chunks.push(message.value.groups);
      if (message.case === "result") result = message.value;
      if (message.case === "progress" && message.value.searchedTo)
        searchedTo = timestampDate(message.value.searchedTo);
      if (message.case === "progress" || message.case === "result")
        onProgress?.({ count: Number(message.value.count), searchedTo });
      signal?.throwIfAborted();
    }
  } finally {
    // Leaving the loop early does not end a stream, and the server allows only a few.
    call.cancel();
  }
  if (result === undefined) throw new ConnectError(TRUNCATED);
  return { ...result, groups: [...chunks.flat(), ...result.groups] };
}

function explain(error: ConnectError, { reason, message, violations }: WeirError): Error {
  const problems = violations.filter((each) => each.reason === "INVALID_AGGREGATION");
  if (problems.length > 0)
    return new StatsError("INVALID_QUERY", problems.map(({ description }) => description).join(" "));
  if (LIMIT_REASONS.includes(reason ?? "")) return new StatsError("TOO_MANY_GROUPS", message);
  if (reason === "TOO_MANY_VALUES") return new StatsError("TOO_MANY_VALUES", message);
  return error;
}

function toStats(
  result: AggregateResult,
  query: StatsQuery,
  zone: TimeZone | undefined,
  toEvent: StatsSource["toEvent"],
): Stats {
  return {
    complete: result.complete,
    storingBehind: result.storingBehind,
    mayBeLost: result.mayBeLost,
    deadLetters: result.deadLetters,
    possiblyErased: Number(result.possiblyErased),
    keptSince: result.keptSince && timestampDate(result.keptSince),
    ...toTotals(result),
    ...(query.percentileOf !== undefined && { percentileError: result.percentileError }),
    timeZone: zone?.name,
    groupCount: result.groupCount!,
    groups: result.groups.map((group) => ({
      key: group.key.map(({ kind }) => (kind.case === "stringValue" ? kind.value : null)),
      ...toTotals(group),
      filter: group.filter,
      ...(group.latest && { latest: toEvent(group.latest) }),
    })),
  };
}

function toTotals(totals: AggregateResult | AggregateGroup): StatsTotals {
  const { count, sum, avg, min, max, percentiles, distinct, missing, notNumbers, erased } = totals;
  return {
    count: Number(count),
    sum,
    ...(avg !== undefined && { avg }),
    ...(min !== undefined && { min }),
    ...(max !== undefined && { max }),
    ...percentiles,
    ...(distinct !== undefined && { distinct: Number(distinct) }),
    missing: Number(missing),
    notNumbers: Number(notNumbers),
    erased: Number(erased),
  };
}
