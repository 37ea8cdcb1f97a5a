import { X509Certificate } from "node:crypto";
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { type Option } from "commander";

import { Signature, type Subscription, WebhookFormat } from "../../sdk/deliveries.ts";
import { describeLimits } from "../../lib/frontend/deliveries/limits.ts";
import { whyShortened } from "../../lib/frontend/deliveries/urls.ts";
import { duration, integer, repeated } from "../command/arguments.ts";
import { formatDuration } from "../command/duration.ts";
import { choicesOf, excerpt, type Field, nameOf, valueOf } from "../command/layout.ts";
import { formatCount } from "../output/progress.ts";
import { describeScheme, SCHEME_OPTIONS } from "../signatures/scheme-options.ts";
import { FORMAT_OPTIONS } from "./body-format.ts";
import { EXPECTATION_SETTINGS } from "./expectations.ts";
import { EXTRA_SECRET_OPTION, EXTRA_SIGNATURE_OPTION } from "./extra-signature.ts";
import { EVENT_HEADER_OPTION } from "./headers.ts";
import { readSmallFile, readVariable } from "./option-values.ts";
import { flag, setting, type Setting, unlessZero } from "./setting.ts";

// Each setting of a subscription: the options of `create` and `update` that set it, and how it is shown.

function listOf<Item>(parse: (text: string) => Item): (text: string) => Item[] {
  return (text) => (text.trim() === "" ? [] : text.split(",").map((part) => parse(part.trim())));
}

const pemFile = async (path: string, name: string): Promise<string> => `${await readSmallFile(path, name)}\n`;
const empty = (): undefined => undefined;
/** For a field that several options make together, in `toSubscription`. */
const combined = empty;

/** The settings of both `create` and `update`. */
export const SETTINGS: readonly Setting[] = [
  setting("webhook.url", flag("--webhook <url>", "post each event to this URL")),
  setting(
    "webhook.url",
    flag("--webhook-env <variable>", "post to the URL in an environment variable, and keep it secret")
      .conflicts("webhook")
      .implies({ secretUrl: true }),
    readVariable,
  ),
  setting(
    "webhook.secret_url",
    flag("--secret-url", "encrypt the URL, and show only its origin (automatic if it has a token)"),
  ),
  setting(
    "webhook.secret_url",
    flag("--no-secret-url", "show the URL that you give, even if it seems to have a token"),
  ),
  setting(
    "sqs.queue_url",
    flag("--sqs <queue-url>", "send each event to this Amazon SQS queue (see docs/guides/sqs.md)").conflicts([
      "webhook",
      "webhookEnv",
    ]),
  ),
  setting(
    "sqs.region",
    flag("--sqs-region <region>", "the queue's region, if the queue's URL does not include the region"),
  ),
  setting("sqs.access_key_id", flag("--sqs-access-key-id <id>", "the access key that may send to the queue")),
  setting(
    "sqs.secret_access_key",
    flag("--sqs-secret-env <variable>", "the environment variable with that access key's secret"),
    readVariable,
  ),
  setting(
    "filter",
    flag(
      "--filter <filter>",
      "the events to deliver or to watch (see docs/reference/filter.md; empty: all events)",
    ),
  ),
  setting("description", flag("--description <text>", "a free-text description")),
  setting(
    "retry.delays",
    flag(
      "--retry-delays <list>",
      "the delay before each retry, such as 5s,5m,1h (empty: 17 retries in 5 days)",
      listOf(duration),
    ),
    (delays: number[]) => delays.map(durationFromMs),
  ),
  setting(
    "retry.max_attempts",
    flag(
      "--max-attempts <n>",
      "fail a delivery after this many attempts, up to 101 (1: no retry; 0: one retry for each delay)",
      integer(0, 101),
    ),
  ),
  setting(
    "retry.retry_statuses",
    flag(
      "--retry-statuses <list>",
      "4xx statuses to retry instead of failing, such as 401,404",
      listOf(integer(400, 499)),
    ),
  ),
  {
    ...setting("retry.retry_all_statuses", flag("--retry-all-statuses", "retry every 4xx status but 410")),
    off: "retry only the 4xx statuses of --retry-statuses",
  },
  setting(
    "retry.max_age",
    flag(
      "--max-age <duration>",
      "fail a delivery instead of sending it once it is this old, from 1s to 30d. Its age counts from when the event was accepted, recorded in an outbox or replayed, or from the end of the delivery's delay (0: no limit)",
      duration,
    ),
    unlessZero,
  ),
  setting(
    "delay",
    flag(
      "--delay <duration>",
      "deliver each new event this long after it was accepted or recorded in an outbox, up to 90d (0: no delay)",
      duration,
    ),
    unlessZero,
  ),
  setting(
    "late_after",
    flag(
      "--late-after <duration>",
      "report a delivery as late if it stays unfinished this long, from 1m to 30d (0: the default, 15m)",
      duration,
    ),
    unlessZero,
  ),
  {
    ...setting(
      "failure_events",
      flag(
        "--failure-events",
        "publish weir.subscription.event_failed for each delivery that fails permanently",
      ),
    ),
    off: "stop publishing an event for each failed delivery",
  },
  ...EXPECTATION_SETTINGS,
  ...[
    flag(
      "--header <name:value>",
      "send this header; other users can see command lines (repeatable)",
      repeated,
    ),
    flag(
      "--header-env <name=variable>",
      "send a header with the value of an environment variable (repeatable)",
      repeated,
    ),
    flag("--header-file <name=path>", "send a header with the content of a file (repeatable)", repeated),
  ].map((option) => setting("webhook.headers", option, combined)),
  setting("webhook.event_headers", EVENT_HEADER_OPTION, combined),
  ...[EXTRA_SIGNATURE_OPTION, ...Object.values(SCHEME_OPTIONS)].map((option) =>
    setting("webhook.extra_signature.scheme", option, combined),
  ),
  setting("webhook.extra_signature.secret", EXTRA_SECRET_OPTION, readVariable),
  setting("webhook.user_agent", flag("--user-agent <text>", "the User-Agent header (empty: Weir)")),
  setting(
    "push.timeout",
    flag("--timeout <duration>", "the timeout of each webhook or SQS request (initially 15s)", duration),
    durationFromMs,
  ),
  setting(
    "destination.max_in_flight",
    flag(
      "--max-in-flight <n>",
      "the maximum number of concurrent requests, or leased deliveries of a pull subscription (0: the default, which is 50 requests or unlimited leases)",
      integer(0, 10_000),
    ),
  ),
  setting(
    "destination.max_per_second",
    flag(
      "--max-per-second <n>",
      "rate limit: the maximum number of requests or pulled deliveries per second (0: unlimited)",
      integer(0, 100_000),
    ),
  ),
  {
    ...setting(
      "webhook.handshake",
      flag("--handshake", "ask the endpoint for consent with an OPTIONS request"),
    ),
    off: "stop asking for consent",
  },
  setting(
    "pull.lease",
    flag(
      "--lease <duration>",
      "visibility timeout: how long a pull consumer may hold a delivery (initially 30s)",
      duration,
    ),
    durationFromMs,
  ),
  setting(
    "pull.fair_by",
    flag(
      "--fair-by <field>",
      "fair queuing: split the deliveries into fairness groups by this attribute or extension, such as ext.tenant, and serve the groups in rotation (empty: no fair queuing)",
    ),
  ),
  setting(
    "pull.max_in_flight_per_group",
    flag(
      "--max-in-flight-per-group <n>",
      "the maximum number of leased deliveries in each fairness group (0: unlimited)",
      integer(0, 10_000),
    ),
  ),
  setting("webhook.format", FORMAT_OPTIONS.format, combined),
  setting("webhook.template", FORMAT_OPTIONS.template, combined),
  setting("webhook.template", FORMAT_OPTIONS.templateFile, combined),
  setting(
    "webhook.oauth.token_url",
    flag("--oauth-token-url <url>", "send an OAuth 2.0 access token from this token endpoint"),
  ),
  setting("webhook.oauth.client_id", flag("--oauth-client-id <id>", "the OAuth client's id")),
  setting(
    "webhook.oauth.client_secret",
    flag("--oauth-client-secret-env <variable>", "the environment variable with the OAuth client's secret"),
    readVariable,
  ),
  setting(
    "webhook.oauth.scope",
    flag("--oauth-scope <scopes>", "the OAuth scopes to ask for, separated by spaces"),
  ),
  setting(
    "webhook.oauth.audience",
    flag("--oauth-audience <api>", "the API that the OAuth token is for, as Auth0 needs it"),
  ),
  setting(
    "webhook.oauth.resource",
    flag("--oauth-resource <uri>", "the API that the OAuth token is for, as an RFC 8707 resource indicator"),
  ),
  setting(
    "webhook.tls.ca",
    flag("--ca-file <path>", "trust only the certificate authorities in this PEM file"),
    pemFile,
  ),
  setting(
    "webhook.tls.client_certificate",
    flag("--client-cert-file <path>", "present the certificate in this PEM file"),
    pemFile,
  ),
  setting(
    "webhook.tls.client_key",
    flag("--client-key-file <path>", "the PEM file with the client certificate's private key"),
    pemFile,
  ),
];

/** The options that choose each kind of destination. */
export const KIND_OPTIONS: Readonly<Record<Kind, readonly string[]>> = {
  webhook: ["webhook", "webhookEnv"],
  sqs: ["sqs"],
  pull: ["pull"],
};

export type Kind = NonNullable<Subscription["destination"]["case"]>;

/** The settings that are fixed at creation. */
export const FIXED_SETTINGS: readonly Setting[] = [
  setting(
    "pull",
    flag("--pull", "let clients pull the events, instead of posting them").conflicts(
      Object.entries(KIND_OPTIONS).flatMap(([kind, options]) => (kind === "pull" ? [] : options)),
    ),
    empty,
  ),
  setting(
    "ordered",
    flag(
      "--ordered",
      "deliver the events of one partition key one at a time, in order (automatic for a FIFO queue)",
    ),
  ),
  setting(
    "webhook.signature",
    flag("--signature <scheme>", "how webhooks are signed (default: hmac)").choices(choicesOf(Signature)),
    (name: string) => valueOf(Signature, name),
  ),
  setting(
    "pull.coalesce",
    flag(
      "--coalesce",
      "skip a waiting event once a newer one with the same source and subject has arrived after it",
    ),
  ),
];

/** @param others the start of the paths of the settings that cannot be given with it. */
function removal(path: string, option: Option, others = path): Setting {
  const conflicting = SETTINGS.filter((each) => each.path.startsWith(others));
  return setting(path, option.conflicts(conflicting.map((each) => each.option.attributeName())), empty);
}

/** The options of `update` that take something away. */
export const REMOVALS: readonly Setting[] = [
  removal("webhook.oauth", flag("--remove-oauth", "stop sending an access token")),
  removal("webhook.extra_signature", flag("--remove-extra-signature", "send only the standard signature")),
  removal("webhook.tls.ca", flag("--remove-ca", "trust the usual certificate authorities again")),
  removal(
    "webhook.tls.client_certificate",
    flag("--remove-client-cert", "stop presenting a certificate"),
    "webhook.tls.client_",
  ),
  ...SETTINGS.flatMap(({ path, option, off }) =>
    off === undefined ? [] : [setting(path, flag(`--no-${option.name()}`, off))],
  ),
  setting(
    "webhook.headers",
    flag("--remove-header <name>", "stop sending this header (repeatable)", repeated),
    combined,
  ),
  setting(
    "webhook.event_headers",
    flag("--remove-event-header <name>", "stop sending this event header (repeatable)", repeated),
    combined,
  ),
];

/** The 4xx statuses that a subscription retries. */
export function describeRetriedStatuses({ retry }: Subscription): string | undefined {
  return retry?.retryAllStatuses ? "every 4xx but 410" : retry?.retryStatuses.join(", ");
}

export function describeDestination({ ordered, destination: { case: kind, value } }: Subscription): Field[] {
  switch (kind) {
    case undefined:
      return [];
    case "pull":
      return [
        ["Pull", `lease ${formatDuration(value.lease)}${value.coalesce ? ", coalescing" : ""}`],
        ["Fair by", value.fairBy],
        ["Limits", describeLimits(value)],
      ];
    case "webhook":
      return describeWebhook(value);
    case "sqs":
      return [
        ["SQS queue", value.queueUrl],
        ["Region", value.region],
        ["Access key", value.accessKeyId],
        [
          "Ordered",
          !ordered && value.queueUrl.endsWith(".fifo") && "no, so the FIFO queue can get events out of order",
        ],
        ...describeSending(value),
      ];
  }
}

function describeSending(
  value: Exclude<Subscription["destination"], { case: "pull" | undefined }>["value"],
): Field[] {
  const rate = value.maxPerSecond > 0 ? `, ${formatCount(value.maxPerSecond)} per second` : "";
  return [
    ["Missing credentials", value.missingCredentials.join(", ")],
    [
      "Limits",
      `timeout ${formatDuration(value.timeout)}, ${formatCount(value.maxInFlight)} in flight${rate}`,
    ],
  ];
}

function describeWebhook(value: Extract<Subscription["destination"], { case: "webhook" }>["value"]): Field[] {
  const { extraSignature: extra, oauth } = value;
  const tokenUrl = `${oauth?.tokenUrl} ${whyShortened(value, "oauth.token_url")}`.trim();
  return [
    ["Webhook", `${value.url}  ${whyShortened(value, "url")}`.trim()],
    ["Format", nameOf(WebhookFormat, value.format)],
    ["Template", excerpt(value.template)],
    ["Signature", nameOf(Signature, value.signature)],
    ["Public key", value.publicKey],
    [
      "Extra signature",
      extra?.scheme &&
        `${describeScheme(extra.scheme)}, with ${extra.hasSecret ? "its own" : "the signing"} secret`,
    ],
    ["Headers", Object.keys(value.headers).join(", ")],
    ...Object.entries(value.eventHeaders).map(([name, text]): Field => ["Event header", `${name}: ${text}`]),
    ["User agent", value.userAgent],
    ["OAuth", oauth && `${oauth.clientId} at ${tokenUrl} ${oauth.scope}`.trim()],
    ["OAuth audience", oauth?.audience],
    ["OAuth resource", oauth?.resource],
    ["CA", value.tls?.ca && describeCertificate(value.tls.ca)],
    ["Client certificate", value.tls?.clientCertificate && describeCertificate(value.tls.clientCertificate)],
    ...describeSending(value),
    ["Handshake", value.handshake && "yes"],
  ];
}

function describeCertificate(pem: string): string {
  // A certificate may have its names only in an extension.
  const { subject, subjectAltName, validToDate } = new X509Certificate(pem);
  return `${excerpt(subject || (subjectAltName ?? ""))}, valid until ${validToDate.toISOString()}`;
}
