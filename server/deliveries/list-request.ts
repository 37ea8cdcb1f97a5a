import { type HandlerContext } from "@connectrpc/connect";
import { DELIVERY_STATES } from "#core/deliveries/delivery.ts";
import { parseEventName } from "#core/event-name.ts";
import { MAX_TYPE_BYTES } from "#core/event-types/name.ts";
import { decodePageToken, encodePageToken } from "#core/search/page-token.ts";
import { createViolationCollector, type ViolationCollector } from "#core/violations.ts";
import { DeliveryState, type ListDeliveriesRequest } from "#gen/weir/v1/delivery_pb.ts";
import { type DeliveryQuery, type DeliveryView } from "#postgres/deliveries/read.ts";
import { valueOf } from "../rpc/errors.ts";
import { readPageSize } from "../rpc/fields/page-size.ts";
import { readTimeRange } from "../rpc/fields/time-range.ts";
import { type Parents, readParents } from "../subscriptions/names.ts";
import { type Viewer } from "../tenants/viewer.ts";
import { readSelection, selectionOfCaller } from "./selection.ts";

/** A checked ListDeliveriesRequest. */
export interface ListRequest {
  readonly parents: Parents;
  readonly query: Omit<DeliveryQuery, keyof Parents | "subscription" | "limit">;
  readonly size: number;
  /** The token of the page that follows this delivery. */
  readonly tokenAfter: (last: DeliveryView) => string;
}

/** @throws ConnectError listing every violation in the request. */
export function readListRequest(
  request: ListDeliveriesRequest,
  context: HandlerContext,
  { encrypt, decrypt }: Viewer,
): ListRequest {
  const violations = createViolationCollector();
  const size = readPageSize(request.pageSize);
  violations.addAll(size.violations);
  const eventType = request.eventType || undefined;
  const isOverdue = request.overdue;
  const selection = readSelection(request.selection, violations);
  // A page token is not tied to any times, because a client may compute "an hour ago" afresh for each page.
  const narrowed = [
    ...(eventType ? [eventType] : []),
    ...(isOverdue ? [true] : []),
    ...(selection ? [selection.error, selection.consumer, selection.consumerVersion] : []),
  ];
  const tokenQuery = {
    filter: JSON.stringify([request.parent, request.state, request.event, ...narrowed]),
    order: "deliveries",
  };
  const parents = violations.take(readParents(context, request.parent), "parent");
  const event = request.event === "" ? undefined : violations.take(parseEventName(request.event), "event");
  const cursor =
    request.pageToken === ""
      ? undefined
      : violations.take(decodePageToken(decrypt(request.pageToken), tokenQuery), "page_token");
  const state = DELIVERY_STATES.find((each) => DeliveryState[each] === request.state);
  if (state === undefined && request.state !== DeliveryState.UNSPECIFIED)
    violations.add("state", "INVALID_REQUEST", "Unknown delivery state.");
  const webhookId = request.webhookId || undefined;
  if (webhookId !== undefined && !/^msg_[\da-f]{32}$/.test(webhookId))
    violations.add(
      "webhook_id",
      "INVALID_REQUEST",
      'Must be the value of a webhook-id header: "msg_" and 32 hex digits.',
    );
  if (eventType !== undefined) checkEventType(eventType, parents, violations);
  const range = readTimeRange(request, violations);
  const before = cursor && { createdAt: cursor.time, id: cursor.offset };
  return valueOf(
    violations.result(() => ({
      parents: parents!,
      query: {
        state,
        isOverdue,
        event,
        webhookId,
        eventType,
        selection: selection && selectionOfCaller(context, selection),
        ...range,
        before,
      },
      size: size.value,
      tokenAfter: (last: DeliveryView) =>
        encrypt(encodePageToken({ time: last.createdAt, partition: 0, offset: last.id }, tokenQuery)),
    })),
  );
}

function checkEventType(type: string, parents: Parents | undefined, violations: ViolationCollector): void {
  const invalid = (description: string): void => violations.add("event_type", "INVALID_REQUEST", description);
  if (Buffer.byteLength(type) > MAX_TYPE_BYTES || type.includes("\0"))
    invalid(`Must be an event type: text of at most ${MAX_TYPE_BYTES} bytes.`);
  if (parents !== undefined && parents.owner === undefined)
    invalid(
      "Only tenants' deliveries can be listed by type. Search for the events, and list the deliveries of one.",
    );
}
