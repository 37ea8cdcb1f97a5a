import { type SchemeMessage } from "#core/signatures/scheme.ts";
import { Signature, type Subscription, type Webhook, WebhookFormat } from "#gen/weir/v1/subscription_pb.ts";
import { isExpectation } from "#frontend/deliveries/expectations.ts";
import { idOf } from "../../admin/values.tsx";
import { NO_SCHEME } from "./scheme-fields.tsx";
import { formatExact } from "./values.ts";

/** A subscription as it is typed into the form, with the fields of every kind. An empty text means the server's default. */
export type Draft = Readonly<ReturnType<typeof draftOf>>;

/** What each part of the form needs. */
export interface FieldsProps {
  readonly draft: Draft;
  readonly isNew: boolean;
  /** The subscription that is being edited belongs to a tenant. */
  readonly isForTenant: boolean;
  /** The webhook as it was before this edit. */
  readonly stored: Webhook | undefined;
  readonly change: (changes: Partial<Draft>) => void;
  /** The problem with the field at a path such as "webhook.url". */
  readonly errorAt: (path: string) => string | undefined;
}

/** The draft of an existing subscription, or an empty one. */
export function draftOf(subscription?: Subscription) {
  const {
    name = "",
    description = "",
    filter = "",
    ordered = false,
    retry,
    destination,
  } = subscription ?? {};
  const webhook = destination?.case === "webhook" ? destination.value : undefined;
  const queue = destination?.case === "sqs" ? destination.value : undefined;
  const pull = destination?.case === "pull" ? destination.value : undefined;
  const limits = destination?.value;
  return {
    id: idOf(name),
    description,
    filter,
    hasDestination: subscription === undefined || !isExpectation(subscription),
    kind: destination?.case ?? "webhook",
    ordered,
    delay: formatExact(subscription?.delay),
    lateAfter: formatExact(subscription?.lateAfter),
    /** Only for a new subscription. */
    startTime: "",
    delays: retry?.delays.map(formatExact).join(", ") ?? "",
    maxAttempts: String(retry?.maxAttempts || ""),
    retryStatuses: retry?.retryStatuses.join(", ") ?? "",
    retryAllStatuses: retry?.retryAllStatuses ?? false,
    maxAge: formatExact(retry?.maxAge),
    failureEvents: subscription?.failureEvents ?? false,

    expectEvery: formatExact(subscription?.expectEvery),
    /** Counts only without a destination. */
    expectsFollowUp: subscription?.expect !== undefined,
    followUp: subscription?.expect?.filter ?? "",
    within: formatExact(subscription?.expect?.within),
    match: subscription?.expect?.match ?? "",

    url: webhook?.url ?? "",
    /** Undefined leaves the choice to the server. */
    secretUrl: webhook?.secretUrl,
    /** An existing signing secret, for a new webhook. */
    secret: "",
    hasOAuth: webhook?.oauth !== undefined,
    oauth: webhook?.oauth ?? {
      tokenUrl: "",
      clientId: "",
      clientSecret: "",
      scope: "",
      audience: "",
      resource: "",
    },
    hasTls: webhook?.tls !== undefined,
    tls: webhook?.tls ?? { ca: "", clientCertificate: "", clientKey: "" },
    /** An empty value keeps the stored one. */
    headers: Object.keys(webhook?.headers ?? {}).map((name) => ({ name, value: "" })),
    format: (webhook ? webhook.format || WebhookFormat.STRUCTURED : WebhookFormat.JSON) as WebhookFormat,
    template: webhook?.template ?? "",
    signature: webhook?.signature || Signature.HMAC,
    handshake: webhook?.handshake ?? false,
    ...senderDraft(webhook),

    queueUrl: queue?.queueUrl ?? "",
    region: queue?.region ?? "",
    accessKeyId: queue?.accessKeyId ?? "",
    /** Empty keeps the stored one. */
    secretAccessKey: "",
    storedQueue: queue,

    timeout: formatExact(destination?.case === "pull" ? undefined : destination?.value?.timeout),
    maxInFlight: String(limits?.maxInFlight || ""),
    maxPerSecond: String(limits?.maxPerSecond || ""),

    lease: formatExact(pull?.lease),
    coalesce: pull?.coalesce ?? false,
    fairBy: pull?.fairBy ?? "",
    maxInFlightPerGroup: String(pull?.maxInFlightPerGroup || ""),
  };
}

/** The part of a draft that imitates another sender. A form that does not show it sends it back as it is. */
export function senderDraft(webhook: Webhook | undefined) {
  const extraScheme: SchemeMessage = webhook?.extraSignature?.scheme ?? NO_SCHEME;
  return {
    extraScheme,
    /** Empty keeps the stored one, or else uses the signing secret. */
    extraSecret: "",
    eventHeaders: Object.entries(webhook?.eventHeaders ?? {}).map(([name, value]) => ({ name, value })),
    userAgent: webhook?.userAgent ?? "",
  };
}
