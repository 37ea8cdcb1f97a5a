import { type Timestamp } from "@bufbuild/protobuf/wkt";
import { TENANT_FIELDS } from "#core/filter/field.ts";
import { quote } from "#core/violations.ts";
import { encodePageToken } from "#core/search/page-token.ts";
import { type Continuation, type EventOrder, type ScanQuery } from "#core/store/search.ts";
import { type RequestFields } from "../rpc/fields/fields.ts";
import { readFilter } from "../rpc/fields/filter.ts";
import { readCursor } from "../rpc/fields/pages.ts";
import { fromMicros } from "../rpc/mappers.ts";
import { type Viewer } from "../tenants/viewer.ts";

/** A validated search. Its `now` is when the first page was requested. */
export interface SearchQuery extends Omit<ScanQuery, "budgetMs">, Pick<Viewer, "isOperator" | "share"> {
  /** Returns the response fields that say where to continue. */
  continueAt(this: void, next: Continuation): ContinuationFields;
}

/** The fields that SearchEventsResponse and ExportEventsResponse have in common, besides the events. */
export interface ContinuationFields {
  readonly nextPageToken: string;
  readonly searchedTo?: Timestamp;
}

/** The request fields that define a query. */
export interface QueryFields {
  readonly filter: string;
  readonly orderBy: string;
  readonly pageToken: string;
}

const DEFAULT_ORDER = "time desc";
const ORDERS: readonly EventOrder[] = ["time desc", "time"];

/** Reads a query. If one field is invalid, the others are still checked as far as possible. */
export function readQuery(
  request: QueryFields,
  { isOperator, share, visibility, encrypt, decrypt }: Viewer,
  fields: RequestFields,
): SearchQuery {
  const parsed = fields.take(readFilter(request.filter, isOperator ? undefined : TENANT_FIELDS));
  const wanted = request.orderBy.trim().replace(/\s+/g, " ") || DEFAULT_ORDER;
  const order = ORDERS.find((each) => each === wanted);
  if (order === undefined) {
    const description = `Unsupported order ${quote(request.orderBy)}. Use "time desc" (newest first, the default) or "time".`;
    fields.add("order_by", "INVALID_ORDER_BY", description);
  }
  const pages = parsed && order && { filter: parsed.canonical, order };
  const cursor = readCursor(decrypt(request.pageToken), pages, fields);
  const now = cursor?.requestedAt ?? Date.now();
  return {
    filter: parsed?.filter,
    isOperator,
    share,
    visibility,
    now,
    order: order!,
    after: cursor && { ...cursor, occurredAt: cursor.time },
    hint: cursor?.hint,
    continueAt({ after: { occurredAt: time, partition, offset }, hint, isPartial }) {
      const position = { time, partition, offset, requestedAt: now, ...(hint && { hint }) };
      return {
        nextPageToken: encrypt(encodePageToken(position, pages!)),
        ...(isPartial && { searchedTo: fromMicros(time) }),
      };
    },
  };
}
