import { type MessageInitShape } from "@bufbuild/protobuf";
import { type Duration, durationFromMs, durationMs } from "@bufbuild/protobuf/wkt";

import {
  Signature,
  type Subscription,
  type SubscriptionSchema,
  type Webhook,
  WebhookFormat,
} from "#gen/weir/v1/subscription_pb.ts";
import { weirErrorOf } from "#sdk/index.ts";
import { idOf } from "../../admin/values.tsx";

/** A custom request header. An empty value keeps the stored one. */
export interface Header {
  readonly name: string;
  readonly value: string;
}

/** A subscription as it is typed into the form. An empty text means the server's default. */
export interface Draft {
  readonly id: string;
  readonly description: string;
  readonly filter: string;
  readonly kind: "webhook" | "pull";
  readonly ordered: boolean;
  readonly delays: string;
  readonly retryStatuses: string;
  readonly retryAllStatuses: boolean;
  readonly url: string;
  readonly secretUrl: boolean;
  /** An existing signing secret, for a new webhook. */
  readonly secret: string;
  readonly hasOAuth: boolean;
  readonly oauth: Readonly<Record<"tokenUrl" | "clientId" | "clientSecret" | "scope", string>>;
  readonly hasTls: boolean;
  readonly tls: Readonly<Record<"ca" | "clientCertificate" | "clientKey", string>>;
  readonly headers: readonly Header[];
  readonly format: WebhookFormat;
  readonly template: string;
  readonly signature: Signature;
  readonly timeout: string;
  readonly maxInFlight: string;
  readonly maxPerSecond: string;
  readonly handshake: boolean;
  readonly lease: string;
  readonly coalesce: boolean;
}

/** What each part of the form needs. */
export interface FieldsProps {
  readonly draft: Draft;
  readonly isNew: boolean;
  /** The webhook as it was before this edit. */
  readonly stored: Webhook | undefined;
  readonly change: (changes: Partial<Draft>) => void;
  /** The problem with the field at a path such as "webhook.url". */
  readonly errorAt: (path: string) => string | undefined;
}

const UNITS = new Map([
  ["h", 3_600_000],
  ["m", 60_000],
  ["s", 1000],
  ["ms", 1],
]);

/** Formats a duration without rounding, such as "90s". */
export function formatExact(duration: Duration | undefined): string {
  if (duration === undefined) return "";
  const ms = durationMs(duration);
  const [unit, size] = [...UNITS].find(([, each]) => ms >= each && ms % each === 0) ?? ["s", 1000];
  return `${ms / size}${unit}`;
}

/** A subscription's webhook, if it has one. */
export function webhookOf(subscription: Subscription | undefined): Webhook | undefined {
  return subscription?.destination.case === "webhook" ? subscription.destination.value : undefined;
}

/** What the server found wrong with the field at a path such as "webhook.url". */
export function violationAt(error: unknown, path: string): string | undefined {
  const violations = weirErrorOf(error)?.violations ?? [];
  return violations.find(({ field }) => field.replace(/^subscription\./, "").startsWith(path))?.description;
}

/** The draft of an existing subscription, or an empty one. */
export function draftOf(subscription?: Subscription): Draft {
  const {
    name = "",
    description = "",
    filter = "",
    ordered = false,
    retry,
    destination,
  } = subscription ?? {};
  const webhook = webhookOf(subscription);
  const pull = destination?.case === "pull" ? destination.value : undefined;
  return {
    id: idOf(name),
    description,
    filter,
    kind: pull ? "pull" : "webhook",
    ordered,
    delays: retry?.delays.map(formatExact).join(", ") ?? "",
    retryStatuses: retry?.retryStatuses.join(", ") ?? "",
    retryAllStatuses: retry?.retryAllStatuses ?? false,
    url: webhook?.url ?? "",
    secretUrl: webhook?.secretUrl ?? false,
    secret: "",
    hasOAuth: webhook?.oauth !== undefined,
    oauth: webhook?.oauth ?? { tokenUrl: "", clientId: "", clientSecret: "", scope: "" },
    hasTls: webhook?.tls !== undefined,
    tls: webhook?.tls ?? { ca: "", clientCertificate: "", clientKey: "" },
    headers: Object.keys(webhook?.headers ?? {}).map((header) => ({ name: header, value: "" })),
    format: webhook ? webhook.format || WebhookFormat.STRUCTURED : WebhookFormat.JSON,
    template: webhook?.template ?? "",
    signature: webhook?.signature || Signature.HMAC,
    timeout: formatExact(webhook?.timeout),
    maxInFlight: String(webhook?.maxInFlight || ""),
    maxPerSecond: String(webhook?.maxPerSecond || ""),
    handshake: webhook?.handshake ?? false,
    lease: formatExact(pull?.lease),
    coalesce: pull?.coalesce ?? false,
  };
}

/**
 * Converts a draft to a message. `problems` has the texts that cannot be parsed, by the field paths that the server
 * uses in its violations. All other checks are the server's.
 */
export function readDraft(draft: Draft) {
  const problems = new Map<string, string>();
  const integer = (path: string, text: string): number => {
    if (!/^\d{0,9}$/.test(text.trim())) problems.set(path, "Use whole numbers.");
    return Number(text);
  };
  const duration = (path: string, text: string): Duration => {
    const [, amount = 0, unit = ""] = /^(\d{1,9}(?:\.\d+)?) ?(ms|s|m|h)$/.exec(text.trim()) ?? [];
    if (unit === "") problems.set(path, "Use a number with ms, s, m or h, such as 30s.");
    return durationFromMs(Math.round(Number(amount) * (UNITS.get(unit) ?? 0)));
  };
  const items = (text: string): string[] => text.split(",").filter((item) => item.trim() !== "");
  const headers = draft.headers
    .filter(({ name, value }) => name + value !== "")
    .map(({ name, value }) => [name.trim(), value] as const);
  if (draft.kind === "webhook" && new Map(headers).size < headers.length)
    problems.set("webhook.headers", "Two headers have the same name. Keep one.");

  const subscription = {
    description: draft.description,
    filter: draft.filter.trim(),
    ordered: draft.ordered,
    retry: {
      delays: items(draft.delays).map((item) => duration("retry.delays", item)),
      retryStatuses:
        draft.kind === "pull"
          ? []
          : items(draft.retryStatuses).map((item) => integer("retry.retry_statuses", item)),
      retryAllStatuses: draft.kind === "webhook" && draft.retryAllStatuses,
    },
    destination:
      draft.kind === "pull"
        ? {
            case: "pull",
            value: {
              coalesce: draft.coalesce,
              ...(draft.lease !== "" && { lease: duration("pull.lease", draft.lease) }),
            },
          }
        : {
            case: "webhook",
            value: {
              url: draft.url.trim(),
              headers: Object.fromEntries(headers),
              secretUrl: draft.secretUrl,
              ...(draft.hasOAuth && { oauth: draft.oauth }),
              ...(draft.hasTls && { tls: draft.tls }),
              format: draft.format,
              template: draft.format === WebhookFormat.TEMPLATE ? draft.template : "",
              signature: draft.signature,
              maxInFlight: integer("webhook.max_in_flight", draft.maxInFlight),
              maxPerSecond: integer("webhook.max_per_second", draft.maxPerSecond),
              handshake: draft.handshake,
              ...(draft.timeout !== "" && { timeout: duration("webhook.timeout", draft.timeout) }),
            },
          },
  } satisfies MessageInitShape<typeof SubscriptionSchema>;
  const isHmac = draft.kind === "webhook" && draft.signature === Signature.HMAC;
  return { subscription, secret: isHmac ? draft.secret.trim() : "", problems };
}
