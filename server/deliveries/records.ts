import { Code, type HandlerContext, type ServiceImpl } from "@connectrpc/connect";
import { CANNOT_RETRY, describeObstacle } from "#core/deliveries/wait.ts";
import { parseEventName } from "#core/event-name.ts";
import { filterOfSource } from "#core/retention/sources.ts";
import { type EventLabel, type EventLookup } from "#core/store/lookup.ts";
import { ALL_EVENTS } from "#core/tenants/visibility.ts";
import { WRITTEN_BYTES } from "#core/tenants/written-bytes.ts";
import {
  type Delivery,
  type DeliveryService,
  DeliveryState,
  NoDeliveryReason,
} from "#gen/weir/v1/delivery_pb.ts";
import { QueryTimeoutError } from "#postgres/db/errors.ts";
import { findObstacle } from "#postgres/subscriptions/obstacle.ts";
import { type LockedQueue, retryAllNow, retryListedNow, withQueue } from "#postgres/subscriptions/queue.ts";
import {
  type DeliveryView,
  getDeliveries,
  getDelivery,
  listDeliveries,
  readAttempts,
  readCoverage,
} from "#postgres/deliveries/read.ts";
import { cancelDelivery, retryDelivery } from "#postgres/deliveries/repair.ts";
import { type CallerSelection, findSelectedRetries } from "#postgres/deliveries/summary/selection.ts";
import { summarizeDeliveries } from "#postgres/deliveries/summary/summary.ts";
import { wakeQueues } from "#postgres/subscriptions/wakeups.ts";
import { findSubscription } from "#postgres/subscriptions/read.ts";
import { type ChildRef, type SubscriptionRef } from "#postgres/subscriptions/restriction.ts";
import { fetchKeptEvents } from "#postgres/retention/kept-events.ts";
import { hasScope, requireScope, tenantIdOf } from "../auth/auth.ts";
import { type AdminContext } from "../context.ts";
import { RETRY_OUT_OF_ORDER, warnOfLosingEvents, warnOfRetry } from "../recoveries/warnings.ts";
import { toConnectError, valueOf } from "../rpc/errors.ts";
import { fromMicros, toMicros } from "../rpc/mappers.ts";
import { toReadError } from "../rpc/read-errors.ts";
import { failedPrecondition, found, subscriptionNotFound } from "../subscriptions/errors.ts";
import { readChildName, readSubscriptionName } from "../subscriptions/names.ts";
import { workOf } from "../tenants/work.ts";
import { explain, readQuestion } from "./explain.ts";
import { readListRequest } from "./list-request.ts";
import { toDeliveryMessage, visibleTo, withoutUrl } from "./mappers.ts";
import { readRetryRequest, readSummaryRequest } from "./selection.ts";

type Methods =
  | "listDeliveries"
  | "summarizeDeliveries"
  | "getDelivery"
  | "explainDelivery"
  | "retryDelivery"
  | "retryWaitingDeliveries"
  | "retrySelectedDeliveries"
  | "cancelDelivery";

const NARROW_SEARCH = "Name one subscription, or narrow the search with since and until.";
const NARROW_SUMMARY = "Narrow the summary with since and until.";
const OVER_BUDGET = "The tenant has used up its allowance, so retries wait until it has some again.";

/** The methods of DeliveryService that show, explain and repair deliveries without a recovery. */
export function createRecordMethods(
  { queueDatabase: database, adminLimiter: withPermit, viewerOf }: AdminContext<"queueDatabase" | "viewerOf">,
  store: EventLookup,
): Pick<ServiceImpl<typeof DeliveryService>, Methods> {
  async function find(name: ChildRef, signal?: AbortSignal): Promise<DeliveryView> {
    const delivery = await getDelivery(database, name, signal);
    if (delivery !== undefined) return delivery;
    const message =
      "There is no such delivery. Finished deliveries are removed after their retention period.";
    throw toConnectError({ code: Code.NotFound, reason: "DELIVERY_NOT_FOUND", message });
  }

  /** Adds each delivery's event type, subject and latest attempts. */
  async function describe(
    views: readonly DeliveryView[],
    context: HandlerContext,
    options: { readonly limit?: number; readonly signal?: AbortSignal },
  ): Promise<Delivery[]> {
    if (views.length === 0) return [];
    const attempts = await readAttempts(
      database,
      views.map(({ id }) => id),
      { tenant: tenantIdOf(context) },
      options,
    );
    const showsSubjects = tenantIdOf(context) === undefined && hasScope(context, "events.read");
    // A tenant's deliveries have their types.
    const hasTypes = views.every(({ eventType }) => eventType !== null);
    const labels =
      hasTypes && !showsSubjects
        ? views.map(({ eventType }): EventLabel => ({ type: eventType! }))
        : await store.labelsOf(views, ALL_EVENTS, options.signal);
    const expired = views.filter((_, index) => labels[index] === undefined);
    const kept = await fetchKeptEvents(database.pool, expired, { withPayloads: false });
    return views.map((view, index) => {
      const own = withoutUrl(view, attempts.get(view.id) ?? []);
      const label = labels[index] ?? kept[expired.indexOf(view)]?.event;
      const type = hasTypes ? view.eventType! : label?.type;
      return toDeliveryMessage(
        { ...view, isEventMissing: type === undefined },
        own.map((each) => visibleTo(context, each, view.isPull)),
        type,
        showsSubjects && !view.isErased ? label?.subject : undefined,
      );
    });
  }

  async function show(name: ChildRef, context: HandlerContext, signal?: AbortSignal): Promise<Delivery> {
    const [delivery] = await describe([await find(name, signal)], context, { ...(signal && { signal }) });
    return delivery!;
  }

  function repair(
    text: string,
    context: HandlerContext,
    change: (locked: LockedQueue, delivery: DeliveryView) => Promise<void>,
  ): Promise<Delivery> {
    const name = readChildName(context, "deliveries", text);
    return withPermit(context, async (signal) => {
      const delivery = await find(name, signal);
      const { subscription: key } = delivery;
      await withQueue(database, key, async (locked) => {
        if (locked.subscription.deletedAt !== null) throw subscriptionNotFound(name.subscription);
        await change(locked, delivery);
      });
      workOf(context).record({ bytes: WRITTEN_BYTES.delivery + WRITTEN_BYTES.attempt });
      wakeQueues(database, [key]);
      return show(name, context);
    });
  }

  function retryNow(ref: SubscriptionRef, selection: CallerSelection | undefined, context: HandlerContext) {
    return withPermit(context, async (signal) => {
      const { key } = found(await findSubscription(database, ref, signal), ref);
      // Comparing errors is slow, so it must not hold up the queue.
      const ids = selection && (await findSelectedRetries(database, key, selection, signal));
      const response = await withQueue(database, key, async (locked) => {
        const { count, truncated, isOverBudget } = await (ids
          ? retryListedNow(locked, ids)
          : retryAllNow(locked));
        const waitingFor = describeObstacle(await findObstacle(locked)) || (isOverBudget ? OVER_BUDGET : "");
        return { count, truncated, waitingFor };
      });
      wakeQueues(database, [key]);
      return found(response, ref);
    });
  }

  return {
    async listDeliveries(request, context) {
      const { parents, query, page } = readListRequest(request, context, await viewerOf(context));
      const { only, ...set } = parents;
      return withPermit(context, async (signal) => {
        const subscription = only && found(await findSubscription(database, only, signal), only).key;
        const rows = await listDeliveries(
          database,
          store,
          { ...query, ...set, subscription, limit: page.limit },
          signal,
        ).catch(adviseOnTimeout(NARROW_SEARCH));
        const { items, nextPageToken } = page.toPage(rows, ({ createdAt, id }) => ({ time: createdAt, id }));
        const deliveries = await describe(items, context, { limit: 1, signal });
        const endsPeriod = nextPageToken === "" && subscription !== undefined && query.since !== undefined;
        const coverage = endsPeriod && (await readCoverage(database, subscription, signal));
        return {
          deliveries: deliveries.map((delivery) => ({ ...delivery, attempts: [] })),
          nextPageToken,
          ...(coverage && {
            keptSince: fromMicros(coverage.keptSince),
            filterSince: fromMicros(coverage.filterSince),
            ...(coverage.restoredAt !== null && { restoreTime: fromMicros(coverage.restoredAt) }),
          }),
        };
      });
    },

    summarizeDeliveries(request, context) {
      const { ref, query } = readSummaryRequest(request, context);
      return withPermit(context, async (signal) => {
        const subscription = found(await findSubscription(database, ref, signal), ref).key;
        const { groups, ...rest } = await summarizeDeliveries(
          database,
          { ...query, subscription },
          signal,
        ).catch(adviseOnTimeout(NARROW_SUMMARY));
        const views = await getDeliveries(
          database,
          groups.map(({ sample }) => sample),
          signal,
        );
        const described = await describe(views, context, { limit: 1, signal });
        const samples = new Map(views.map(({ id }, index) => [id, { ...described[index]!, attempts: [] }]));
        return {
          ...rest,
          groups: groups.map(({ firstAt, lastAt, sample, ...counts }) => ({
            ...counts,
            firstTime: fromMicros(firstAt),
            lastTime: fromMicros(lastAt),
            sample: samples.get(sample),
          })),
        };
      });
    },

    async getDelivery({ name }, context) {
      const parsed = readChildName(context, "deliveries", name);
      return { delivery: await withPermit(context, (signal) => show(parsed, context, signal)) };
    },

    async explainDelivery(request, context) {
      requireScope(context, "events.read");
      const question = readQuestion(request, context);
      return withPermit(context, async (signal) => {
        const answer = await explain({ database, store, signal }, question);
        if ("reason" in answer) return { reason: NoDeliveryReason[answer.reason], message: answer.message };
        const [delivery] = await describe([answer], context, { signal });
        return { delivery: delivery! };
      });
    },

    async retryDelivery({ name }, context) {
      let warnings: string[] = [];
      const delivery = await repair(name, context, async (locked, view) => {
        await retry(locked, view);
        warnings = await warnOfRetry(locked, view.id);
        if (view.finishedAt !== null && view.orderKey !== null) warnings.push(RETRY_OUT_OF_ORDER);
      });
      return { delivery, warnings };
    },

    retryWaitingDeliveries({ subscription }, context) {
      const ref = valueOf(readSubscriptionName(context, subscription, "subscription"));
      return retryNow(ref, undefined, context);
    },

    retrySelectedDeliveries(request, context) {
      const { ref, selection } = readRetryRequest(request, context);
      return retryNow(ref, selection, context);
    },

    async cancelDelivery({ name }, context) {
      const delivery = await repair(name, context, (locked, { id }) => cancelDelivery(locked, id));
      const finished = (["DELIVERED", "FAILED", "COALESCED"] as const).find(
        (state) => DeliveryState[state] === delivery.state,
      );
      if (finished !== undefined)
        throw failedPrecondition("DELIVERY_FINISHED", `The delivery has already finished as ${finished}.`);
      const { source } = valueOf(parseEventName(delivery.event!));
      const events = { filter: filterOfSource(source), tenant: tenantIdOf(context) };
      const warnings = await withPermit(context, () =>
        warnOfLosingEvents(database, toMicros(delivery.eventTime!)!, events),
      );
      return { delivery, warnings };
    },
  };
}

function adviseOnTimeout(advice: string): (error: unknown) => never {
  return (error) => {
    throw error instanceof QueryTimeoutError ? toReadError(error, undefined, advice)! : error;
  };
}

async function retry(locked: LockedQueue, { id, isErased }: DeliveryView): Promise<void> {
  if (isErased) throw failedPrecondition("EVENT_ERASED", CANNOT_RETRY.EVENT_ERASED);
  if (await retryDelivery(locked, id)) return;
  throw failedPrecondition("TYPE_NOT_PUBLIC", CANNOT_RETRY.TYPE_NOT_PUBLIC);
}
