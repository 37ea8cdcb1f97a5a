import { create } from "@bufbuild/protobuf";
import { type HandlerContext } from "@connectrpc/connect";
import { type DeliverySelection } from "#core/deliveries/selection.ts";
import { CONSUMER_TEXT_RULE, isConsumerText } from "#core/subscriptions/consumer.ts";
import {
  DeliveryGrouping,
  type DeliverySelection as SelectionMessage,
  DeliverySelectionSchema,
  type RetrySelectedDeliveriesRequest,
  type SummarizeDeliveriesRequest,
} from "#gen/weir/v1/delivery_pb.ts";
import { type CallerSelection } from "#postgres/deliveries/summary/selection.ts";
import { type SummaryQuery } from "#postgres/deliveries/summary/summary.ts";
import { type SubscriptionRef } from "#postgres/subscriptions/restriction.ts";
import { hasScope } from "../auth/auth.ts";
import { createRequestFields, type RequestFields } from "../rpc/fields/fields.ts";
import { fromMicros } from "../rpc/mappers.ts";
import { readSubscriptionName } from "../subscriptions/names.ts";

const MAX_SUMMARIZED = 100_000;
/** A lower limit, so that a tenant's request puts less load on the database. */
const MAX_SUMMARIZED_FOR_TENANT = 10_000;

/** Reads a request's field `selection`. Returns undefined if it has no condition. */
export function readSelection(
  message: SelectionMessage | undefined,
  fields: RequestFields,
): DeliverySelection | undefined {
  if (message === undefined) return undefined;
  const { error, consumer, consumerVersion, finishedSince, finishedUntil } = message;
  const { check } = fields.within("selection");
  if (!/^([\da-f]{12})?$/.test(error))
    check(
      "error",
      "Must be the key of a group from SummarizeDeliveries (weir deliveries summary): 12 hex digits.",
    );
  if (!isConsumerText(consumer)) check("consumer", `Must be ${CONSUMER_TEXT_RULE}.`);
  if (!isConsumerText(consumerVersion)) check("consumer_version", `Must be ${CONSUMER_TEXT_RULE}.`);
  const { since, until } = fields.timeRange(
    { since: finishedSince, until: finishedUntil },
    "selection.finished_since",
    "selection.finished_until",
  );
  const selection = {
    error: error || undefined,
    consumer: consumer || undefined,
    consumerVersion: consumerVersion || undefined,
    finishedSince: since?.toString(),
    finishedUntil: until?.toString(),
  };
  return Object.values(selection).some((value) => value !== undefined) ? selection : undefined;
}

/** Like {@link readSelection}, for a call that would otherwise send everything. */
export function requireSelection(
  message: SelectionMessage | undefined,
  fields: RequestFields,
): DeliverySelection {
  const selection = readSelection(message, fields);
  if (selection === undefined)
    fields.check(
      "selection",
      "Set at least one of error, consumer, consumer_version, finished_since and finished_until.",
    );
  return selection ?? {};
}

/** Adds to a selection what its caller may know. */
export function selectionOfCaller(context: HandlerContext, selection: DeliverySelection): CallerSelection {
  return { ...selection, hidesErrors: !hasScope(context, "events.read") };
}

/** Reverses {@link readSelection}. */
export function toSelectionMessage(selection: DeliverySelection): SelectionMessage {
  const { error = "", consumer = "", consumerVersion = "" } = selection;
  const [finishedSince, finishedUntil] = [selection.finishedSince, selection.finishedUntil].map((micros) =>
    micros === undefined ? undefined : fromMicros(BigInt(micros)),
  );
  return create(DeliverySelectionSchema, { error, consumer, consumerVersion, finishedSince, finishedUntil });
}

/** @throws ConnectError listing every violation in the request. */
export function readSummaryRequest(
  request: SummarizeDeliveriesRequest,
  context: HandlerContext,
): { readonly ref: SubscriptionRef; readonly query: Omit<SummaryQuery, "subscription"> } {
  const fields = createRequestFields();
  const ref = fields.take(readSubscriptionName(context, request.subscription, "subscription"));
  const wanted = request.by || DeliveryGrouping.ERROR;
  const by = (["ERROR", "CONSUMER", "VERSION"] as const).find((each) => DeliveryGrouping[each] === wanted);
  if (by === undefined) fields.check("by", "Unknown grouping.");
  const selection = selectionOfCaller(context, readSelection(request.selection, fields) ?? {});
  const range = fields.timeRange(request);
  fields.throwIfInvalid();
  const { restriction } = ref!;
  const limit = restriction.tenant === undefined ? MAX_SUMMARIZED : MAX_SUMMARIZED_FOR_TENANT;
  return { ref: ref!, query: { restriction, by: by!, selection, ...range, limit } };
}

/** @throws ConnectError listing every violation in the request. */
export function readRetryRequest(
  request: RetrySelectedDeliveriesRequest,
  context: HandlerContext,
): { readonly ref: SubscriptionRef; readonly selection: CallerSelection } {
  const fields = createRequestFields();
  const ref = fields.take(readSubscriptionName(context, request.subscription, "subscription"));
  const selection = selectionOfCaller(context, requireSelection(request.selection, fields));
  if ((selection.finishedSince ?? selection.finishedUntil) !== undefined)
    fields.check(
      "selection",
      "A delivery that waits for a retry has not finished. To send finished ones, use RecoverSelectedDeliveries.",
    );
  fields.throwIfInvalid();
  return { ref: ref!, selection };
}
