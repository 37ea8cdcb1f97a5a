import { type MessageInitShape } from "@bufbuild/protobuf";
import { type HandlerContext } from "@connectrpc/connect";
import { occurredAt } from "#core/event-time.ts";
import { findChain } from "#core/journey/chain.ts";
import { createLinks, nameOf } from "#core/journey/links.ts";
import { DeliveryState } from "#gen/weir/v1/delivery_pb.ts";
import { type GetEventChainRequest, type GetEventChainResponseSchema } from "#gen/weir/v1/search_pb.ts";
import { deliveriesOf, type DeliveryFacts } from "#postgres/journey/deliveries.ts";
import { hasScope } from "../auth/auth.ts";
import { shownTo, toEventMessage } from "../rpc/mappers.ts";
import { requireFull } from "../tenants/viewer.ts";
import { toShortDelivery, toUnsuccessfulMessage } from "./delivery-stations.ts";
import { type JourneyOptions } from "./journey.ts";
import { notStored } from "./not-found.ts";
import { readTarget } from "./request.ts";

type Response = MessageInitShape<typeof GetEventChainResponseSchema>;

/** The limit on the deliveries of each event. */
const MAX_DELIVERIES = 20;
/** The time for a whole chain, unless half of the time until the call's deadline is less. */
const MAX_MS = 10_000;

/** Implements SearchService/GetEventChain. */
export function createGetEventChain({
  database,
  store,
  runRead,
  viewerOf,
}: Pick<JourneyOptions, "database" | "store" | "runRead" | "viewerOf">) {
  return async (request: GetEventChainRequest, context: HandlerContext): Promise<Response> => {
    const { signal } = context;
    const [startedAt, limitMs] = [performance.now(), Math.min(MAX_MS, (context.timeoutMs() ?? Infinity) / 2)];
    const isWithin = (ms: number): boolean => performance.now() - startedAt < ms;
    const viewer = await viewerOf(context);
    const visibility = requireFull(viewer.visibility);
    const { tenant } = visibility;
    const target = readTarget(request, tenant);
    const showsText = tenant !== undefined || hasScope(context, "subscriptions.read");
    return runRead({ method: "journey", share: viewer.share, signal }, async () => {
      const [start] = await store.findByName(target, 1, visibility, signal);
      if (start === undefined) throw notStored(request);
      // The other half of the time is for the deliveries.
      const chain = await findChain(createLinks(store, visibility, signal), start.event, () =>
        isWithin(limitMs / 2),
      );
      const events = [];
      const shortened: string[] = [];
      let unread = 0;
      for (const { event, cause, ...place } of chain.events) {
        const isRead = event === start.event || isWithin(limitMs);
        if (!isRead) unread += 1;
        const facts = isRead
          ? await deliveriesOf(database, { ...event.event, time: occurredAt(event) }, visibility, signal)
          : { deliveries: [], unsuccessful: [] };
        if (Math.max(facts.deliveries.length, facts.unsuccessful.length) > MAX_DELIVERIES)
          shortened.push(`${nameOf(event)} has more deliveries than are listed. See its journey.`);
        events.push({
          ...place,
          event: shownTo(visibility, toEventMessage(event)),
          cause: cause === undefined ? "" : nameOf(cause),
          requested: event === start.event,
          ...listDeliveries(facts, showsText),
        });
      }
      if (unread > 0)
        shortened.push(
          `Time ran out, so the deliveries of the last events are not listed. Events without them: ${unread}.`,
        );
      return {
        events,
        truncated: chain.truncated || shortened.length > 0,
        notes: [...chain.notes, ...shortened],
      };
    });
  };
}

function listDeliveries(
  { deliveries, unsuccessful }: Pick<DeliveryFacts, "deliveries" | "unsuccessful">,
  showsText: boolean,
) {
  return {
    deliveries: deliveries
      .map((delivery) => toShortDelivery({ ...delivery, attempts: delivery.attempts.slice(-1) }, showsText))
      // The limit must not hide where the chain stopped.
      .toSorted(
        (a, b) => Number(a.state === DeliveryState.DELIVERED) - Number(b.state === DeliveryState.DELIVERED),
      )
      .slice(0, MAX_DELIVERIES),
    unsuccessfulDeliveries: unsuccessful.slice(0, MAX_DELIVERIES).map(toUnsuccessfulMessage),
  };
}
