import { type HandlerContext } from "@connectrpc/connect";
import { DELIVERY_STATES } from "#core/deliveries/delivery.ts";
import { parseEventName } from "#core/event-name.ts";
import { MAX_TYPE_BYTES } from "#core/event-types/name.ts";
import { DeliveryState, type ListDeliveriesRequest } from "#gen/weir/v1/delivery_pb.ts";
import { type DeliveryQuery } from "#postgres/deliveries/read.ts";
import { createRequestFields, type RequestFields } from "../rpc/fields/fields.ts";
import { encrypted, type Page, readPage, type RowPosition, rowTokens } from "../rpc/fields/pages.ts";
import { type Parents, readParents } from "../subscriptions/names.ts";
import { type Viewer } from "../tenants/viewer.ts";
import { readSelection, selectionOfCaller } from "./selection.ts";

/** A checked ListDeliveriesRequest. */
export interface ListRequest {
  readonly parents: Parents;
  readonly query: Omit<DeliveryQuery, keyof Parents | "subscription" | "limit">;
  readonly page: Page<RowPosition>;
}

/** @throws ConnectError listing every violation in the request. */
export function readListRequest(
  request: ListDeliveriesRequest,
  context: HandlerContext,
  viewer: Viewer,
): ListRequest {
  const fields = createRequestFields();
  const eventType = request.eventType || undefined;
  const isOverdue = request.overdue;
  const selection = readSelection(request.selection, fields);
  // A page token is not tied to any times, because a client may compute "an hour ago" afresh for each page.
  const narrowed = [
    ...(eventType ? [eventType] : []),
    ...(isOverdue ? [true] : []),
    ...(selection ? [selection.error, selection.consumer, selection.consumerVersion] : []),
  ];
  const filter = JSON.stringify([request.parent, request.state, request.event, ...narrowed]);
  const parents = fields.take(readParents(context, request.parent), "parent");
  const event = request.event === "" ? undefined : fields.take(parseEventName(request.event), "event");
  const state = DELIVERY_STATES.find((each) => DeliveryState[each] === request.state);
  if (state === undefined && request.state !== DeliveryState.UNSPECIFIED)
    fields.check("state", "Unknown delivery state.");
  const webhookId = request.webhookId || undefined;
  if (webhookId !== undefined && !/^msg_[\da-f]{32}$/.test(webhookId))
    fields.check("webhook_id", 'Must be the value of a webhook-id header: "msg_" and 32 hex digits.');
  if (eventType !== undefined) checkEventType(eventType, parents, fields);
  const range = fields.timeRange(request);
  const page = readPage(request, encrypted(rowTokens("deliveries", filter), viewer), fields);
  const before = page.after && { createdAt: page.after.time!, id: page.after.id! };
  return {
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
    page,
  };
}

function checkEventType(type: string, parents: Parents | undefined, fields: RequestFields): void {
  const invalid = (description: string): void => fields.check("event_type", description);
  if (Buffer.byteLength(type) > MAX_TYPE_BYTES || type.includes("\0"))
    invalid(`Must be an event type: text of at most ${MAX_TYPE_BYTES} bytes.`);
  if (parents !== undefined && parents.owner === undefined)
    invalid(
      "Only tenants' deliveries can be listed by type. Search for the events, and list the deliveries of one.",
    );
}
