import { unescape } from "node:querystring";

import { create } from "@bufbuild/protobuf";

import { type Subscription, WebhookFormat } from "../../sdk/deliveries.ts";
import { checkSigningSecret } from "../../sdk/deliveries/webhook-request.ts";
import { Provider } from "../../sdk/gen/weir/v1/signature_pb.ts";
import { SubscriptionSchema } from "../../sdk/gen/weir/v1/subscription_pb.ts";
import { withoutControls } from "../output/control-characters.ts";
import { type Application, type Endpoint, type EndpointSettings } from "./svix-account.ts";

/** An endpoint as a subscription, with its secrets. */
export interface Converted {
  readonly subscription: Subscription;
  /** The signing secret, or "" for a new one. */
  readonly secret: string;
  /** Empty if it may send. The tenant reads this in the portal, so it does not name Svix. */
  readonly disabledReason: string;
  /** How it differs from the endpoint although it may send. */
  readonly warnings: readonly string[];
}

/** Every event has a type. */
const NO_EVENTS = "NOT type:*";
const MAX_NOTE_BYTES = 1_024;

/** Returns a different subscription id for each endpoint id, and always the same one. */
export function subscriptionIdOf(endpointId: string): string {
  // Svix's ids can differ in case alone, so the last part has one bit for the case of each character.
  const bits = Array.from(endpointId, (character) => (/[A-Z]/.test(character) ? "1" : "0")).join("");
  return `${endpointId.toLowerCase().replace("_", "-")}-${BigInt(`0b${bits}`).toString(36)}`;
}

/**
 * Makes the subscription that sends what the endpoint got from Svix, or else a disabled one that says what it lacks.
 *
 * @param rejected the fields to leave out because Weir rejected them, as it named them.
 */
export function convert(
  application: Application,
  endpoint: Endpoint,
  settings: EndpointSettings,
  rejected: readonly string[] = [],
): Converted {
  const isRejected = (field: string): boolean => rejected.includes(`subscription.${field}`);
  const { url, headers: all } = withBasicAuthentication(endpoint.url, settings);
  const isLost = (name: string): boolean =>
    isRejected("webhook.headers") || isRejected(`webhook.headers.${name}`);
  const headers = Object.entries(all).filter((header) => !isJsonContentType(header));
  const lostHeaders = [...settings.hiddenHeaders, ...headers.map(([name]) => name).filter(isLost)];
  const isEd25519 = /^wh[ps]k\d*_/.test(settings.key);
  const { secret, extraSecret } = isEd25519 ? { secret: "", extraSecret: "" } : secretsOf(settings.key);

  const reasons = [
    endpoint.isDisabled && "It was disabled before it was imported.",
    isEd25519 &&
      "Its Ed25519 key could not be imported. Rotate its secret, and give the receiver the new one.",
    settings.hasTransformation && "Its transformation could not be imported.",
    endpoint.channels.length > 0 &&
      "Its channels became tags in its filter. Check that the events have them.",
    isRejected("filter") &&
      "Its event types do not fit into one filter, so it collects no events. Give it a filter with patterns.",
    settings.hasOAuth && "Its OAuth credentials could not be imported. Enter them again.",
    settings.hasClientCertificate && "Its client certificate could not be imported. Enter it again.",
    (isRejected("webhook.tls") || isRejected("webhook.tls.ca")) &&
      "Its certificate authority could not be imported.",
    lostHeaders.length > 0 && `These headers could not be imported: ${lostHeaders.join(", ")}.`,
  ].filter((each) => each !== false);

  const hasCa = settings.ca !== undefined && !isRejected("webhook.tls") && !isRejected("webhook.tls.ca");
  const subscription = create(SubscriptionSchema, {
    description: toNote(endpoint.description || (endpoint.uid ?? "")),
    filter: isRejected("filter") ? NO_EVENTS : filterOf(endpoint),
    retry: { retryAllStatuses: true },
    destination: {
      case: "webhook",
      value: {
        url,
        headers: Object.fromEntries(headers.filter(([name]) => !isLost(name))),
        format: WebhookFormat.BINARY,
        extraSignature: { scheme: { provider: Provider.SVIX }, secret: extraSecret },
        maxPerSecond: endpoint.rateLimit ?? application.rateLimit ?? 0,
        ...(hasCa && { tls: { ca: settings.ca } }),
      },
    },
  });
  const warnings =
    extraSecret === ""
      ? []
      : ["Its secret does not suit Standard Webhooks, so it signs svix-signature but not webhook-signature."];
  return { subscription, secret, disabledReason: toNote(reasons.join(" ")), warnings };
}

/** Cuts text to whole characters of at most `bytes` in UTF-8, on one line. */
export function toNote(text: string, bytes: number = MAX_NOTE_BYTES): string {
  const line = withoutControls(text.replace(/\s+/g, " ").trim()).toWellFormed();
  return line.slice(0, new TextEncoder().encodeInto(line, new Uint8Array(bytes)).read);
}

function filterOf({ types, channels }: Endpoint): string {
  const anyOf = (test: string, values: readonly string[]): string =>
    values.map((value) => test + JSON.stringify(value).replaceAll("*", "\\*")).join(" OR ");
  const parts = [anyOf("type = ", types), anyOf("tags:", channels)].filter((part) => part !== "");
  return parts.length > 1 ? parts.map((part) => `(${part})`).join(" AND ") : parts.join("");
}

/** Svix's prefix and padding are optional, and Weir's are not. A key of another length can only sign the extra signature. */
function secretsOf(key: string): { readonly secret: string; readonly extraSecret: string } {
  const base64 = key.replace(/^whsec_/, "");
  const secret = `whsec_${base64.padEnd(Math.ceil(base64.length / 4) * 4, "=")}`;
  return checkSigningSecret(secret) === undefined
    ? { secret, extraSecret: "" }
    : { secret: "", extraSecret: secret };
}

/** Svix sends a URL's user name and password as a header, unless the endpoint has that header. Weir rejects them in a URL. */
function withBasicAuthentication(
  text: string,
  { headers, hiddenHeaders }: EndpointSettings,
): { readonly url: string; readonly headers: EndpointSettings["headers"] } {
  const url = URL.parse(text);
  if (url === null || url.username + url.password === "") return { url: text, headers };
  const basic = `Basic ${Buffer.from(unescape(`${url.username}:${url.password}`)).toString("base64")}`;
  [url.username, url.password] = ["", ""];
  const hasOwn = [...Object.keys(headers), ...hiddenHeaders].some((name) => /^authorization$/i.test(name));
  return { url: url.href, headers: hasOwn ? headers : { ...headers, Authorization: basic } };
}

/** Weir reserves this header, and sends the same value for a JSON payload. */
function isJsonContentType([name, value]: readonly [string, string]): boolean {
  return /^content-type$/i.test(name) && /^application\/json$/i.test(value);
}
