import { type HandlerContext, type ServiceImpl } from "@connectrpc/connect";
import { alignRange, MAX_RANGE_MS, toBuckets } from "#core/deliveries/attempt-stats.ts";
import { formatSubscriptionName, ownerOf, parseSubscriptionName } from "#core/subscriptions/name.ts";
import { DAY_MS } from "#core/time-units.ts";
import {
  type GetSubscriptionStatsRequest,
  type ListSubscriptionsRequest,
  type SubscriptionService,
  SubscriptionState,
} from "#gen/weir/v1/subscription_pb.ts";
import { type Database } from "#postgres/db/pool.ts";
import { ALL_SUBSCRIPTIONS, readAttemptCounts } from "#postgres/subscriptions/attempt-counts.ts";
import { countSubscriptions, findSubscription, listSubscriptions } from "#postgres/subscriptions/read.ts";
import { EVERY_TENANT } from "#postgres/subscriptions/restriction.ts";
import { tenantIdOf } from "../auth/auth.ts";
import { type AdminLimiter } from "../rpc/admin-limiter.ts";
import { valueOf } from "../rpc/errors.ts";
import { createRequestFields } from "../rpc/fields/fields.ts";
import { idTokens, readPage } from "../rpc/fields/pages.ts";
import { fromMillis, toDuration } from "../rpc/mappers.ts";
import { found } from "./errors.ts";
import { seesWholeUrls, toSubscriptionMessage } from "./mappers.ts";
import { readOwner, readSubscriptionName } from "./names.ts";

const MAX_QUERY_BYTES = 256;
const EVERY_SUBSCRIPTION = "tenants/-/subscriptions/-";

/** The methods of SubscriptionService that list subscriptions and chart their attempts. */
export function createReportMethods(
  database: Database,
  withPermit: AdminLimiter,
): Pick<ServiceImpl<typeof SubscriptionService>, "listSubscriptions" | "getSubscriptionStats"> {
  return {
    listSubscriptions(request, context) {
      const { query, after = "", limit, toPage } = readList(request, context);
      return withPermit(context, async (signal) => {
        const views = await listSubscriptions(database, { ...query, after, limit }, signal);
        const { items, nextPageToken } = toPage(views, ({ subscription }) => subscription.id);
        const countAll = async () =>
          nextPageToken !== "" ? countSubscriptions(database, query, signal) : items.length;
        return {
          subscriptions: items.map((view) => toSubscriptionMessage(view, context)),
          nextPageToken,
          totalSize: after === "" ? await countAll() : 0,
        };
      });
    },

    async getSubscriptionStats(request, context) {
      const isTotal = request.name === EVERY_SUBSCRIPTION && tenantIdOf(context) === undefined;
      const ref = isTotal ? undefined : valueOf(readSubscriptionName(context, request.name));
      const range = readStatsRange(request);
      const counts = await withPermit(context, async (signal) => {
        const key = ref ? found(await findSubscription(database, ref, signal), ref).key : ALL_SUBSCRIPTIONS;
        return readAttemptCounts(database, key, range, signal);
      });
      const buckets = toBuckets(range, counts).map(({ timeMs, succeeded, failed, typicalMs, slowMs }) => ({
        time: fromMillis(timeMs),
        succeeded: BigInt(succeeded),
        failed: BigInt(failed),
        typicalDuration: typicalMs === undefined ? undefined : toDuration(typicalMs),
        slowDuration: slowMs === undefined ? undefined : toDuration(slowMs),
      }));
      return { buckets, interval: toDuration(range.intervalMs) };
    },
  };
}

/** @throws ConnectError listing every violation in the request. */
function readList(request: ListSubscriptionsRequest, context: HandlerContext) {
  const { parent, query: text, state: wanted, failing } = request;
  const set = valueOf(readOwner(context, parent, true));
  const fields = createRequestFields();
  if (Buffer.byteLength(text) > MAX_QUERY_BYTES || text.includes("\0"))
    fields.check("query", `Must be text of at most ${MAX_QUERY_BYTES} bytes.`);
  const state = (["ACTIVE", "PAUSED", "DISABLED"] as const).find(
    (each) => SubscriptionState[each] === wanted,
  );
  if (state === undefined && wanted !== SubscriptionState.UNSPECIFIED)
    fields.check("state", "Unknown subscription state.");
  const isListed = (id: string): boolean =>
    parseSubscriptionName(formatSubscriptionName(id)).ok &&
    (set.owner === EVERY_TENANT || set.owner === ownerOf(id));
  return {
    query: {
      ...set,
      text,
      searchesWholeUrls: seesWholeUrls(context),
      state,
      isFailing: failing,
      includesExpectations: request.includeExpectations,
    },
    ...readPage(request, idTokens(isListed), fields),
  };
}

/** @throws ConnectError if the range is empty or too long. */
function readStatsRange(request: GetSubscriptionStatsRequest) {
  const fields = createRequestFields();
  const { since, until } = fields.timeRange({
    since: request.since,
    until: request.until ?? fromMillis(Date.now()),
  });
  const untilMs = Number(until) / 1_000;
  const sinceMs = since === undefined ? untilMs - DAY_MS : Number(since) / 1_000;
  if (untilMs - sinceMs > MAX_RANGE_MS)
    fields.check("since", `The range may be ${MAX_RANGE_MS / DAY_MS} days long at most.`);
  fields.throwIfInvalid();
  return alignRange(sinceMs, untilMs);
}
