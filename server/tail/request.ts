import { checkScans } from "#core/filter/cost.ts";
import { countedConditions } from "#core/filter/lists.ts";
import { createEvaluator } from "#core/filter/evaluate.ts";
import { TENANT_FIELDS } from "#core/filter/field.ts";
import { type Filter } from "#core/filter/tree.ts";
import { POSTGRES_TOPICS } from "#core/postgres-topics.ts";
import { decodeTailCursor, type TailPosition } from "#core/tail/cursor.ts";
import { OnLag, OnLagSchema, type TailEventsRequest } from "#gen/weir/v1/tail_pb.ts";
import { createRequestFields, type RequestFields } from "../rpc/fields/fields.ts";
import { readFilter } from "../rpc/fields/filter.ts";
import { type Viewer } from "../tenants/viewer.ts";
import { type TailFilter } from "./chunk.ts";

/** Where a tail starts. */
export type TailStart =
  | { readonly at: "cursor"; readonly position: TailPosition }
  /** In the log before `weir log move`. A cursor that was issued before the move has expired, and is given here. */
  | { readonly at: "moved"; readonly position: TailPosition; readonly expiredCursor?: string }
  | { readonly at: "latest" }
  /** In milliseconds since 1970. */
  | { readonly at: "time"; readonly time: number }
  | { readonly at: "last"; readonly count: number };

/** The name under which cursors into the log in PostgreSQL are issued after `weir log move`. */
export const MOVED_TOPIC: string = `${POSTGRES_TOPICS.events}~moved`;

/** A validated TailEvents request. */
export interface TailQuery {
  /** Undefined matches all events. */
  readonly filter: Filter | undefined;
  /** The same filter, prepared for evaluation. */
  readonly matching: TailFilter;
  readonly viewer: Viewer;
  readonly start: TailStart;
  /** Whether the tail skips ahead when it falls behind (ON_LAG_SKIP). */
  readonly skips: boolean;
  readonly heartbeatMs: number;
  readonly withData: boolean;
}

/** What a request is read against. */
interface RequestContext {
  readonly topic: string;
  readonly now: number;
  readonly viewer: Viewer;
}

/** The server evaluates a filter for each of the tenant's events. */
const MAX_TENANT_SCANS = 8;
const MAX_LAST = 1_000;
const DEFAULT_HEARTBEAT_MS = 15_000;
const HEARTBEAT_MS = { min: 1_000, max: 60_000 };
/** How far from_time may be in the future, to allow for clock skew. */
const TIME_AHEAD_MS = 60_000;

/** @throws ConnectError listing every violation in the request. */
export function readTailRequest(request: TailEventsRequest, context: RequestContext): TailQuery {
  const fields = createRequestFields();
  const { viewer } = context;
  const parsed = fields.take(readFilter(request.filter, viewer.isOperator ? undefined : TENANT_FIELDS));
  if (!viewer.isOperator && parsed?.filter !== undefined)
    fields.check(
      "filter",
      checkScans(
        countedConditions(parsed.filter).map(([first]) => first!),
        MAX_TENANT_SCANS,
      ),
    );
  const start = readStart(request.start, context, fields);
  const { onLag } = request;
  if (OnLagSchema.value[onLag] === undefined)
    fields.check("on_lag", `Unknown value ${String(onLag)}. Use ON_LAG_CATCH_UP or ON_LAG_SKIP.`);
  const heartbeatMs = fields.duration("heartbeat_interval", request.heartbeatInterval, HEARTBEAT_MS);
  fields.throwIfInvalid();
  const { filter, canonical } = parsed!;
  return {
    filter,
    matching: { canonical, matches: createEvaluator(filter) },
    viewer,
    start,
    skips: onLag === OnLag.SKIP,
    heartbeatMs: heartbeatMs ?? DEFAULT_HEARTBEAT_MS,
    withData: request.withData,
  };
}

function readStart(
  start: TailEventsRequest["start"],
  { topic, now, viewer }: RequestContext,
  fields: RequestFields,
): TailStart {
  switch (start.case) {
    case "cursor": {
      const cursor = viewer.decrypt(start.value);
      const position = decodeTailCursor(cursor, topic);
      if (position.ok) return { at: "cursor", position: position.value };
      const moved = decodeTailCursor(cursor, MOVED_TOPIC);
      if (moved.ok && topic !== POSTGRES_TOPICS.events) return { at: "moved", position: moved.value };
      const expired = decodeTailCursor(cursor, POSTGRES_TOPICS.events);
      if (expired.ok) return { at: "moved", position: expired.value, expiredCursor: start.value };
      fields.addAll(position.violations);
      break;
    }
    case "fromTime": {
      const micros = fields.time("from_time", start.value);
      if (micros === undefined) break;
      // Accept times have millisecond precision.
      if (Number(micros) / 1_000 > now + TIME_AHEAD_MS)
        fields.check("from_time", "The time is in the future. To receive only new events, use from_latest.");
      else return { at: "time", time: Math.ceil(Number(micros) / 1_000) };
      break;
    }
    case "last":
      if (start.value >= 1 && start.value <= MAX_LAST) return { at: "last", count: start.value };
      fields.check(
        "last",
        `The count must be between 1 and ${String(MAX_LAST)}, not ${String(start.value)}.`,
      );
      break;
    default:
  }
  return { at: "latest" };
}
