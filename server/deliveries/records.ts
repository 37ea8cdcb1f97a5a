import { Code, type HandlerContext, type ServiceImpl } from "@connectrpc/connect";
import { DELIVERY_STATES } from "#core/deliveries/delivery.ts";
import { parseEventName } from "#core/event-name.ts";
import { type Result, type Violation } from "#core/reason.ts";
import { decodePageToken, encodePageToken } from "#core/search/page-token.ts";
import { type ChildName, parseChildName, parseSubscriptionName } from "#core/subscriptions/name.ts";
import { type EventLookup } from "#core/store/lookup.ts";
import { type Delivery, type DeliveryService, DeliveryState } from "#gen/weir/v1/delivery_pb.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type LockedQueue, withQueue } from "#postgres/deliveries/queue.ts";
import { type DeliveryView, getDelivery, listDeliveries, readAttempts } from "#postgres/deliveries/read.ts";
import { cancelDelivery, retryDelivery } from "#postgres/deliveries/repair.ts";
import { wakeQueues } from "#postgres/deliveries/wakeups.ts";
import { findSubscription } from "#postgres/subscriptions/read.ts";
import { type AdminLimiter } from "../rpc/admin-limiter.ts";
import { throwIfInvalid, toConnectError, valueOf } from "../rpc/errors.ts";
import { readPageSize } from "../rpc/page-size.ts";
import { failedPrecondition, found, subscriptionNotFound } from "../subscriptions/errors.ts";
import { toDeliveryMessage } from "./mappers.ts";

type Methods = "listDeliveries" | "getDelivery" | "retryDelivery" | "cancelDelivery";

/** The methods of DeliveryService that show and repair single deliveries. */
export function createRecordMethods(
  database: Database,
  store: EventLookup,
  withPermit: AdminLimiter,
): Pick<ServiceImpl<typeof DeliveryService>, Methods> {
  async function find(name: ChildName, signal?: AbortSignal): Promise<DeliveryView> {
    const delivery = await getDelivery(database, name, signal);
    if (delivery !== undefined) return delivery;
    const message =
      "There is no such delivery. Finished deliveries are removed after their retention period.";
    throw toConnectError({ code: Code.NotFound, reason: "DELIVERY_NOT_FOUND", message });
  }

  async function show(name: ChildName, signal?: AbortSignal): Promise<Delivery> {
    const delivery = await find(name, signal);
    const attempts = await readAttempts(database, [name.id], signal && { signal });
    return toDeliveryMessage(delivery, attempts.get(name.id));
  }

  function repair(
    text: string,
    { signal }: HandlerContext,
    change: (locked: LockedQueue, id: bigint) => Promise<void>,
  ): Promise<Delivery> {
    const name = valueOf(parseChildName("deliveries", text));
    return withPermit(signal, async () => {
      const { subscription: key } = await find(name, signal);
      await withQueue(database, key, async (locked) => {
        if (locked.subscription.deletedAt !== null) throw subscriptionNotFound(name.subscription);
        await change(locked, name.id);
      });
      wakeQueues(database, [key]);
      return show(name);
    });
  }

  return {
    async listDeliveries(request, { signal }) {
      const size = readPageSize(request.pageSize);
      const violations: Violation[] = [...size.violations];
      const read = <T>(field: string, result: Result<T>): T | undefined => {
        if (result.ok) return result.value;
        violations.push(...result.violations.map((violation) => ({ ...violation, field })));
        return undefined;
      };
      const tokenQuery = {
        filter: JSON.stringify([request.parent, request.state, request.event]),
        order: "deliveries",
      };
      const id =
        request.parent === "subscriptions/-"
          ? undefined
          : read("parent", parseSubscriptionName(request.parent));
      const event = request.event === "" ? undefined : read("event", parseEventName(request.event));
      const cursor =
        request.pageToken === ""
          ? undefined
          : read("page_token", decodePageToken(request.pageToken, tokenQuery));
      const state = DELIVERY_STATES.find((each) => DeliveryState[each] === request.state);
      if (state === undefined && request.state !== DeliveryState.UNSPECIFIED)
        violations.push({
          field: "state",
          reason: "INVALID_REQUEST",
          description: "Unknown delivery state.",
        });
      throwIfInvalid(violations);

      const rows = await withPermit(signal, async () => {
        const subscription =
          id === undefined ? undefined : found(await findSubscription(database, id, signal), id).key;
        const before = cursor && { createdAt: cursor.time, id: cursor.offset };
        return listDeliveries(
          database,
          store,
          { subscription, state, event, before, limit: size.value + 1 },
          signal,
        );
      });
      const page = rows.slice(0, size.value);
      const last = rows.length > page.length ? page.at(-1) : undefined;
      return {
        deliveries: page.map((delivery) => toDeliveryMessage(delivery)),
        nextPageToken: last
          ? encodePageToken({ time: last.createdAt, partition: 0, offset: last.id }, tokenQuery)
          : "",
      };
    },

    async getDelivery({ name }, { signal }) {
      const parsed = valueOf(parseChildName("deliveries", name));
      return { delivery: await withPermit(signal, () => show(parsed, signal)) };
    },

    retryDelivery: async ({ name }, context) => ({ delivery: await repair(name, context, retryDelivery) }),

    async cancelDelivery({ name }, context) {
      const delivery = await repair(name, context, cancelDelivery);
      const finished = (["DELIVERED", "FAILED", "COALESCED"] as const).find(
        (state) => DeliveryState[state] === delivery.state,
      );
      if (finished !== undefined)
        throw failedPrecondition("DELIVERY_FINISHED", `The delivery has already finished as ${finished}.`);
      return { delivery };
    },
  };
}
