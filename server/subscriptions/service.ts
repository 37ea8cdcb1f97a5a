import { isDeepStrictEqual } from "node:util";
import { create } from "@bufbuild/protobuf";
import { Code, type HandlerContext, type ServiceImpl } from "@connectrpc/connect";

import { NO_DROP_LIMIT } from "#core/deliveries/drop-limit.ts";
import { formatSubscriptionName, ID_RULE, isSubscriptionId, qualifiedId } from "#core/subscriptions/name.ts";
import { type PushDestination } from "#core/subscriptions/subscription.ts";
import { WRITTEN_BYTES } from "#core/tenants/written-bytes.ts";
import { DAY_MS } from "#core/time-units.ts";
import { originOf } from "#destinations/address-policy.ts";
import { type Plain } from "#destinations/driver.ts";
import { type Destinations, driverOf } from "#destinations/index.ts";
import {
  type Subscription,
  SubscriptionHealthSchema,
  SubscriptionSchema,
  type SubscriptionService,
} from "#gen/weir/v1/subscription_pb.ts";
import { countDroppedWithSubscription, countNewlyTooOld } from "#postgres/deliveries/drop-counts.ts";
import { RecoveryLimitError, startCatchUp } from "#postgres/recoveries/catch-up.ts";
import { type LockedQueue, type SubscriptionRow } from "#postgres/subscriptions/queue.ts";
import { findSubscription, getSubscription } from "#postgres/subscriptions/read.ts";
import { type SubscriptionRef } from "#postgres/subscriptions/restriction.ts";
import {
  changeSubscription,
  createSubscription,
  deleteSubscription,
  MAX_SUBSCRIPTIONS,
  pauseSubscription,
  resumeSubscription,
  type SubscriptionValues,
  updateSubscription,
} from "#postgres/subscriptions/store.ts";

import { auditCleared, auditOutcome } from "../audit/interceptor.ts";
import { callerOf, requireScope } from "../auth/auth.ts";
import { type AdminContext } from "../context.ts";
import { checkDropLimit, readDropLimit } from "../deliveries/drop-limit.ts";
import { toAttemptMessage, visibleTo } from "../deliveries/mappers.ts";
import { toConnectError, valueOf } from "../rpc/errors.ts";
import { createRequestFields } from "../rpc/fields/fields.ts";
import { requireReadable } from "../rpc/fields/saved-filters.ts";
import { findCleared } from "../rpc/fields/update-mask.ts";
import { fromMillis } from "../rpc/mappers.ts";
import { tenantLimitReached } from "../tenants/limiter.ts";
import { metered, workOf } from "../tenants/work.ts";
import { checkCreation, checkUpdate } from "./conflicts.ts";
import { type DestinationSetup, type Prepared, type PrepareRequest } from "./destination-setup.ts";
import { found } from "./errors.ts";
import { etagOf, toSpecMessage, toSubscriptionMessage } from "./mappers.ts";
import { readOwner, readSubscriptionName } from "./names.ts";
import { createPreviewWebhook } from "./preview.ts";
import { createReportMethods } from "./reports.ts";
import { createSampleFinder } from "./sample-events.ts";
import { readTrend } from "./trend.ts";
import { applyUpdateMask } from "./update-mask.ts";
import {
  checkExtraSecret,
  checkNote,
  checkSecret,
  readStartTime,
  type ReadSubscription,
  filtersOf,
  readSubscription,
} from "./validation.ts";
import { fillDefaults } from "./webhook-defaults.ts";

const OPERATOR_LIMITS = { subscriptions: MAX_SUBSCRIPTIONS, recoveries: Infinity };
/** An update without an etag starts again if the subscription changed while it was being prepared. */
const UPDATE_TRIES = 5;

/** Implements weir.v1.SubscriptionService. No permit or lock is held while an endpoint is contacted. */
export function createSubscriptionService(
  server: AdminContext<"queueDatabase" | "progressDatabase" | "storeOn" | "tenantLimits" | "webhookDefaults">,
  { outboundFor }: Destinations,
  setup: DestinationSetup,
): ServiceImpl<typeof SubscriptionService> {
  const { queueDatabase: database, adminLimiter: withPermit, tenantLimits } = server;
  const store = server.storeOn(server.adminDatabase);
  const findSample = createSampleFinder(server);

  const find = async (ref: SubscriptionRef, context: HandlerContext): Promise<SubscriptionRow> =>
    found(await withPermit(context, (signal) => findSubscription(database, ref, signal)), ref);

  const show = (ref: SubscriptionRef, context: HandlerContext): Promise<Subscription> =>
    withPermit(context, async (signal) => {
      const view = found(await getSubscription(database, ref, signal), ref);
      const subscription = toSubscriptionMessage(view, context);
      subscription.health!.backlogTrend = await readTrend(database, view, signal);
      return subscription;
    });

  /** Makes a change and reads the result under one permit, so that a committed change is not reported as rejected. */
  const change = <T>(
    ref: SubscriptionRef,
    context: HandlerContext,
    work: (locked: LockedQueue) => Promise<T>,
  ) =>
    withPermit(context, async () => {
      const result = found(await changeSubscription(database, ref, work), ref);
      return {
        result,
        subscription: toSubscriptionMessage(found(await getSubscription(database, ref), ref), context),
      };
    });

  /** Checks an update. Returns the subscription after it, the destination before it, and what to tell the caller. */
  async function readUpdate(
    current: SubscriptionRow,
    changes: Subscription,
    mask: readonly string[] | undefined,
    context: HandlerContext,
  ): Promise<{
    readonly read: ReadSubscription;
    readonly before: Plain | undefined;
    readonly warnings: string[];
    readonly clearedFields: string[];
  }> {
    const { id } = current;
    const fields = createRequestFields();
    const stored = toSpecMessage(id, current);
    const merged = applyUpdateMask(stored, changes, mask ?? [], fields);
    const before = setup.open(current);
    const read = metered(context, () =>
      readSubscription(merged, outboundFor(id), fields, { stored, plain: before }),
    );
    fields.throwIfInvalid();
    const { spec } = read;
    const newFilters = filtersOf(spec).filter((each) => !filtersOf(current).includes(each));
    const warnings = await withPermit(context, async () => {
      await requireReadable(database, ...newFilters);
      return checkUpdate(database, store, current, spec);
    });
    const versions = { before: stored, request: changes, after: toSpecMessage(id, spec) };
    return { read, before, warnings, clearedFields: findCleared(SubscriptionSchema, mask ?? [], versions) };
  }

  async function prepare(
    { spec, plain }: ReadSubscription,
    request: PrepareRequest,
    context: HandlerContext,
  ): Promise<Prepared> {
    if (plain === undefined) return { destination: spec.destination, secrets: null, secret: "" };
    auditOrigins(context, plain.destination, request.before?.destination);
    return setup.prepare(plain, request, context.signal);
  }

  return {
    ...createReportMethods(database, withPermit),

    async createSubscription(request, context) {
      const { parent, subscriptionId, subscription = create(SubscriptionSchema) } = request;
      const { validateOnly, disabledReason, secret: given } = request;
      requireScope(context, "events.read");
      const { owner, restriction } = valueOf(readOwner(context, parent));
      const id = qualifiedId(owner, subscriptionId);
      const ref = { id, restriction };
      const fields = createRequestFields();
      if (!isSubscriptionId(subscriptionId)) fields.add("subscription_id", "INVALID_NAME", `Use ${ID_RULE}.`);
      const filled = fillDefaults(subscription, owner === undefined ? undefined : server.webhookDefaults);
      const read = metered(context, () => readSubscription(filled, outboundFor(id), fields));
      const { spec } = read;
      fields.check("secret", checkSecret(given, spec));
      fields.check("disabled_reason", checkNote(disabledReason));
      const since = readStartTime(request.startTime, spec, fields);
      fields.throwIfInvalid();
      const warnings = await withPermit(context, async () => {
        if (await findSubscription(database, ref)) throw alreadyExists(id);
        await requireReadable(database, ...filtersOf(spec));
        return checkCreation(database, store, spec, since, owner);
      });
      const { secret, ...stored } = await prepare(read, { id, secret: given, validateOnly }, context);
      if (validateOnly) {
        const health =
          request.startTime && create(SubscriptionHealthSchema, { catchUp: { readTime: request.startTime } });
        return { subscription: { ...toSpecMessage(id, spec), disabledReason, health }, warnings };
      }
      return withPermit(context, async () => {
        const { subscriptions: limit, recoveries } =
          owner === undefined ? OPERATOR_LIMITS : await tenantLimits(owner);
        const created = await createSubscription(
          database,
          ref,
          { ...spec, ...stored },
          limit,
          disabledReason,
          since === undefined
            ? undefined
            : (locked) => startCatchUp(locked, since, callerOf(context).principal, recoveries),
        ).catch((error: unknown) => {
          throw error instanceof RecoveryLimitError ? tenantLimitReached("recoveries", recoveries) : error;
        });
        if (created === "exists") throw alreadyExists(id);
        if (created === "limit")
          throw owner === undefined ? limitReached() : tenantLimitReached("subscriptions", limit);
        recordWrite(context, { ...spec, ...stored });
        return { subscription: toSubscriptionMessage(created, context), secret, warnings };
      });
    },

    async getSubscription({ name }, context) {
      return { subscription: await show(refOf(name, context), context) };
    },

    async updateSubscription(request, context) {
      const { subscription: changes = create(SubscriptionSchema), updateMask } = request;
      requireScope(context, "events.read");
      const ref = valueOf(readSubscriptionName(context, changes.name, "subscription.name"));
      const { id } = ref;
      const dropLimit = readDropLimit(request, 0);
      for (let tries = 0; tries < UPDATE_TRIES; tries += 1) {
        const current = await find(ref, context);
        if (isOutdated(changes.etag, current)) break;
        const { read, before, ...notes } = await readUpdate(current, changes, updateMask?.paths, context);
        const { spec } = read;
        await checkDropLimit(dropLimit, "The lower maximum age would expire", () =>
          withPermit(context, () => countNewlyTooOld(database, current, spec.retry.maxAgeMs)),
        );
        const { destination, secrets } = await prepare(read, { id, before }, context);
        const { result: isUpdated, subscription } = await change(ref, context, async (locked) => {
          if (etagOf(locked.subscription) !== etagOf(current)) return false;
          await updateSubscription(locked, { ...spec, destination, secrets });
          recordWrite(context, { ...spec, destination, secrets });
          auditCleared(context, notes.clearedFields);
          return true;
        });
        if (isUpdated) return { subscription, ...notes };
      }
      throw etagMismatch(changes.name, "update");
    },

    async validateSubscriptionUpdate(
      { subscription: changes = create(SubscriptionSchema), updateMask },
      context,
    ) {
      requireScope(context, "events.read");
      const ref = valueOf(readSubscriptionName(context, changes.name, "subscription.name"));
      const current = await find(ref, context);
      if (isOutdated(changes.etag, current)) throw etagMismatch(changes.name, "update");
      const { read, before, ...notes } = await readUpdate(current, changes, updateMask?.paths, context);
      // Stored secrets have been through JSON, which drops the members that are undefined.
      const secrets: unknown = read.plain && JSON.parse(JSON.stringify(read.plain.secrets));
      const changesSecrets = !isDeepStrictEqual(secrets, before?.secrets);
      const expired = await withPermit(context, () =>
        countNewlyTooOld(database, current, read.spec.retry.maxAgeMs),
      );
      return {
        subscription: toSpecMessage(ref.id, read.spec),
        changesSecrets,
        expiredDeliveries: expired.count,
        expiredDeliveriesCapped: expired.isCapped,
        ...notes,
      };
    },

    async deleteSubscription(request, context) {
      const { name, validateOnly, etag } = request;
      const ref = refOf(name, context);
      const dropLimit = readDropLimit(request, NO_DROP_LIMIT);
      const subscription = await show(ref, context);
      if (etag !== "" && etag !== subscription.etag) throw etagMismatch(name, "deletion");
      if (validateOnly) return { subscription };
      const countDropped = () => withPermit(context, () => countDroppedWithSubscription(database, ref));
      await checkDropLimit(dropLimit, "The deletion would drop", countDropped, "unfinished or failed");
      const isDeleted = await withPermit(context, () =>
        changeSubscription(database, ref, async (locked) => {
          if (isOutdated(etag, locked.subscription)) return false;
          await deleteSubscription(locked);
          return true;
        }),
      );
      if (!found(isDeleted, ref)) throw etagMismatch(name, "deletion");
      return { subscription };
    },

    async pauseSubscription({ name }, context) {
      return { subscription: (await change(refOf(name, context), context, pauseSubscription)).subscription };
    },

    async resumeSubscription({ name }, context) {
      return { subscription: (await change(refOf(name, context), context, resumeSubscription)).subscription };
    },

    async rotateSecret({ name, overlap, secret: given, extraSecret }, context) {
      const fields = createRequestFields();
      const overlapMs = fields.duration("overlap", overlap, { min: 0, max: 7 * DAY_MS }) ?? DAY_MS;
      const ref = refOf(name, context);
      fields.throwIfInvalid();
      const { result, subscription } = await change(ref, context, async (locked) => {
        fields.check("secret", checkSecret(given, locked.subscription));
        fields.check("extra_secret", checkExtraSecret(extraSecret, locked.subscription));
        fields.throwIfInvalid();
        const expiresAt = Date.now() + overlapMs;
        const { secret, ...stored } = setup.rotate(
          locked.subscription,
          { secret: given, extraSecret },
          expiresAt,
        );
        await updateSubscription(locked, stored);
        recordWrite(context, stored);
        return { secret, oldKeyExpireTime: fromMillis(expiresAt) };
      });
      return { ...result, subscription };
    },

    async testSubscription({ name, ...request }, context) {
      const subscription = await find(refOf(name, context), context);
      const event = await findSample(request, subscription.id, context);
      const attempt = await setup.sendTest(subscription, event, context.signal);
      return { attempt: toAttemptMessage(visibleTo(context, attempt, false)) };
    },

    previewWebhook: createPreviewWebhook(findSample, server.webhookDefaults),
  };
}

function refOf(name: string, context: HandlerContext): SubscriptionRef {
  return valueOf(readSubscriptionName(context, name));
}

/** The audit entry leaves out the request's URLs, which may be credentials, so this adds their origins. */
function auditOrigins(context: HandlerContext, destination: PushDestination, before?: PushDestination): void {
  auditOutcome(context, {
    origin: originOf(destination.url),
    previousOrigin: before && originOf(before.url),
    ...driverOf(destination.kind).auditDetails?.(destination),
    missingCredentials: destination.missingCredentials,
  });
}

/** A template, headers and certificates can make a subscription a hundred times the size of its audit entry. */
function recordWrite(context: HandlerContext, { secrets, ...rest }: Partial<SubscriptionValues>): void {
  const bytes = WRITTEN_BYTES.row + Buffer.byteLength(JSON.stringify(rest)) + (secrets?.length ?? 0);
  workOf(context).record({ bytes });
}

function isOutdated(etag: string, current: SubscriptionRow): boolean {
  return etag !== "" && etag !== etagOf(current);
}

function etagMismatch(name: string, action: "update" | "deletion"): Error {
  const message = `${name} has changed since it was read. Read it again and repeat the ${action}.`;
  return toConnectError({ code: Code.Aborted, reason: "ETAG_MISMATCH", message });
}

function alreadyExists(id: string): Error {
  const message = `${formatSubscriptionName(id)} already exists. Update it, or choose another id.`;
  return toConnectError({ code: Code.AlreadyExists, reason: "SUBSCRIPTION_EXISTS", message });
}

function limitReached(): Error {
  const message = `There are already ${MAX_SUBSCRIPTIONS} subscriptions, which is the limit. Delete one first.`;
  return toConnectError({ code: Code.ResourceExhausted, reason: "SUBSCRIPTION_LIMIT", message });
}
