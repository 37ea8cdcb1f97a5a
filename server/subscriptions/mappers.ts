import { create, type MessageInitShape } from "@bufbuild/protobuf";
import { type HandlerContext } from "@connectrpc/connect";
import { describeFailure } from "#core/deliveries/delivery.ts";
import { formatSubscriptionName } from "#core/subscriptions/name.ts";
import { type SubscriptionSpec, type WebhookDestination } from "#core/subscriptions/subscription.ts";
import {
  CircuitState,
  Lane,
  Signature,
  type Subscription,
  type SubscriptionHealthSchema,
  SubscriptionSchema,
  SubscriptionState,
  WebhookFormat,
} from "#gen/weir/v1/subscription_pb.ts";
import { type SubscriptionRow } from "#postgres/subscriptions/queue.ts";
import { type SubscriptionView } from "#postgres/subscriptions/read.ts";
import { tenantIdOf } from "../auth/auth.ts";
import { visibleTo } from "../deliveries/mappers.ts";
import { fromMicros, fromMillis, fromOptionalMicros, toDuration } from "../rpc/mappers.ts";

const FORMATS: Readonly<Record<WebhookDestination["format"], WebhookFormat>> = {
  structured: WebhookFormat.STRUCTURED,
  binary: WebhookFormat.BINARY,
  thin: WebhookFormat.THIN,
  json: WebhookFormat.JSON,
  template: WebhookFormat.TEMPLATE,
};

/** The fields of a subscription that a user writes. Credentials are left empty. */
export function toSpecMessage(id: string, spec: SubscriptionSpec): Subscription {
  const { description, filter, ordered, retry, destination } = spec;
  return create(SubscriptionSchema, {
    name: formatSubscriptionName(id),
    description,
    filter,
    ordered,
    retry: {
      delays: retry.delaysMs.map(toDuration),
      retryStatuses: [...retry.statuses],
      retryAllStatuses: retry.allStatuses ?? false,
    },
    destination:
      destination.kind === "pull"
        ? { case: "pull", value: { lease: toDuration(destination.leaseMs), coalesce: destination.coalesce } }
        : {
            case: "webhook",
            value: {
              url: destination.url,
              headers: Object.fromEntries(destination.headerNames.map((name) => [name, ""])),
              format: FORMATS[destination.format],
              signature: destination.signature === "hmac" ? Signature.HMAC : Signature.ED25519,
              publicKey: destination.publicKey ?? "",
              timeout: toDuration(destination.timeoutMs),
              maxInFlight: destination.maxInFlight,
              maxPerSecond: destination.maxPerSecond ?? 0,
              handshake: destination.handshake,
              template: destination.template ?? "",
              secretUrl: destination.secretUrlId !== undefined,
              oauth: destination.oauth,
              tls: destination.tls && {
                ca: destination.tls.ca ?? "",
                clientCertificate: destination.tls.clientCertificate ?? "",
              },
              missingCredentials: [...(destination.missingCredentials ?? [])],
            },
          },
  });
}

/** The etag never matches a recreated subscription. A tenant's leaves out the key, which counts everyone's subscriptions. */
export function etagOf({ key, tenant, createdAt, revision }: SubscriptionRow): string {
  return `${tenant === null ? key : createdAt}.${revision}`;
}

/** A subscription as responses have it, without any secret. */
export function toSubscriptionMessage(view: SubscriptionView, context: HandlerContext): Subscription {
  const { subscription } = view;
  const { $typeName: _, ...spec } = toSpecMessage(subscription.id, subscription);
  return create(SubscriptionSchema, {
    ...spec,
    state: SubscriptionState[subscription.state],
    disabledReason: subscription.disabledReason ?? "",
    disableTime: fromOptionalMicros(subscription.disabledAt),
    health: toHealthMessage(view, context),
    createTime: fromMicros(subscription.createdAt),
    updateTime: fromMicros(subscription.updatedAt),
    etag: etagOf(subscription),
  });
}

function toHealthMessage(
  view: SubscriptionView,
  context: HandlerContext,
): MessageInitShape<typeof SubscriptionHealthSchema> {
  const { subscription, queue, failures, backlog, failed, countLimit } = view;
  const lastErrorAt = failures?.lastErrorAt ?? null;
  const lastError = {
    error: failures?.lastError ?? undefined,
    httpStatus: failures?.lastHttpStatus ?? undefined,
  };
  const holdUntil = queue.circuit?.holdUntil ?? 0;
  return {
    backlog: BigInt(backlog),
    backlogCapped: backlog >= countLimit,
    failed: BigInt(failed),
    failedCapped: failed >= countLimit,
    lastFailureTime: fromOptionalMicros(view.lastFailure),
    lastError:
      lastErrorAt === null
        ? ""
        : describeFailure(visibleTo(context, lastError, subscription.destination.kind === "pull")),
    lastErrorTime: fromOptionalMicros(lastErrorAt),
    oldestPendingTime: fromOptionalMicros(view.oldestPending),
    failingSince: fromOptionalMicros(queue.failingSince),
    lastSuccessTime: fromOptionalMicros(queue.lastSuccessAt),
    ...(subscription.destination.kind === "webhook" && {
      circuit: CircuitState[queue.circuit?.state ?? "CLOSED"],
      lane: Lane[queue.lane],
      holdTime: holdUntil > Date.now() ? fromMillis(holdUntil) : undefined,
      worker: tenantIdOf(context) === undefined ? (view.worker ?? "") : "",
    }),
  };
}
