import { type Filter } from "#core/filter/tree.ts";
import { quote } from "#core/violations.ts";
import { decodePageToken, encodePageToken, pageTokenViolations } from "#core/search/page-token.ts";
import { type Violation, type Result } from "#core/reason.ts";
import { type StoredEvent } from "#core/event.ts";
import { occurredAt } from "#postgres/persist/events.ts";
import { type Cursor, type EventOrder } from "#postgres/search/index.ts";
import { readFilter } from "../rpc/filter.ts";

/** A validated search: which events, in what order, and where to resume. */
export interface SearchQuery {
  /** Undefined matches all events. */
  readonly filter: Filter | undefined;
  /** The value of `now` in the filter: when the first page was requested, in milliseconds since 1970. */
  readonly now: number;
  readonly order: EventOrder;
  /** Undefined for the first page. */
  readonly after: Cursor | undefined;
  /** Returns the page token for resuming after an event. */
  tokenAfter(this: void, event: SortableEvent): string;
}

/** The fields of an event that determine its sort order. */
export type SortableEvent = Pick<StoredEvent, "acceptTime" | "position"> & {
  readonly event: Pick<StoredEvent["event"], "time">;
};

/** The request fields that define a query. */
export interface QueryFields {
  readonly filter: string;
  readonly orderBy: string;
  readonly pageToken: string;
}

const DEFAULT_ORDER = "time desc";
const ORDERS: readonly EventOrder[] = ["time desc", "time"];

/**
 * Validates a query and returns all violations. If one field is invalid, the others are still checked as far as
 * possible.
 */
export function readQuery(fields: QueryFields): Result<SearchQuery> {
  const violations: Violation[] = [];
  const parsed = readFilter(fields.filter);
  if (!parsed.ok) violations.push(...parsed.violations);
  const wanted = fields.orderBy.trim().replace(/\s+/g, " ") || DEFAULT_ORDER;
  const order = ORDERS.find((each) => each === wanted);
  if (order === undefined) {
    const description = `Unsupported order ${quote(fields.orderBy)}. Use "time desc" (newest first, the default) or "time".`;
    violations.push({ field: "order_by", reason: "INVALID_ORDER_BY", description });
  }
  const { pageToken } = fields;
  if (!parsed.ok || order === undefined) {
    if (pageToken !== "") violations.push(...pageTokenViolations(pageToken));
    return { ok: false, violations: violations as [Violation, ...Violation[]] };
  }
  const pages = { filter: parsed.value.canonical, order };
  const cursor = pageToken === "" ? undefined : decodePageToken(pageToken, pages);
  if (cursor?.ok === false) return cursor;
  const now = cursor?.value.requestedAt ?? Date.now();
  const value: SearchQuery = {
    filter: parsed.value.filter,
    now,
    order,
    after: cursor && { ...cursor.value, occurredAt: cursor.value.time },
    tokenAfter(event) {
      const { partition, offset } = event.position;
      return encodePageToken({ time: occurredAt(event), partition, offset, requestedAt: now }, pages);
    },
  };
  return { ok: true, value };
}
