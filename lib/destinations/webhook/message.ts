import { randomUUID } from "node:crypto";
import { isDeepStrictEqual } from "node:util";
import { type MessageInitShape } from "@bufbuild/protobuf";

import { toSchemeMessage } from "#core/signatures/scheme.ts";
import { checkCustomHeader } from "#core/subscriptions/custom-headers.ts";
import {
  WEBHOOK_FORMATS,
  type WebhookDestination,
  type WebhookOAuth,
} from "#core/subscriptions/subscription.ts";
import { parseTemplate } from "#core/subscriptions/template.ts";
import { urlHasToken } from "#core/subscriptions/urls.ts";
import { type SignatureSchemeSchema } from "#gen/weir/v1/signature_pb.ts";
import { Signature, type Webhook, WebhookFormat, WebhookSchema } from "#gen/weir/v1/subscription_pb.ts";

import { type AddressPolicy, originOf } from "../address-policy.ts";
import { type Check, type DestinationMessage, type FieldChecks, type Outbound } from "../driver.ts";
import { readLimits, toLimitFields } from "../limits.ts";
import { checkCertificates, checkClientKey, checkTenantKey } from "./certificates.ts";
import { readExtraKeys, readExtraScheme } from "./extra-signature.ts";
import { type PlainWebhook, type WebhookCredentials } from "./secrets.ts";

const MAX_HEADERS = 20;
const MAX_OAUTH_LENGTH = 4_096;
const MAX_USER_AGENT_LENGTH = 256;

const SIGNATURES: Readonly<Partial<Record<number, WebhookDestination["signature"]>>> = {
  [Signature.UNSPECIFIED]: "hmac",
  [Signature.HMAC]: "hmac",
  [Signature.ED25519]: "ed25519",
};

/** Implements `Driver.toMessage`. */
export function toWebhookMessage(webhook: WebhookDestination, shortensUrls: boolean): DestinationMessage {
  const { url, handshake, oauth, tls, extraSignature } = webhook;
  const isUrlShortened = shortensUrls && hasMoreThanOrigin(url);
  const isTokenUrlShortened = shortensUrls && oauth !== undefined && hasMoreThanOrigin(oauth.tokenUrl);
  const value = {
    url: isUrlShortened ? originOf(url) : url,
    headers: Object.fromEntries(webhook.headerNames.map((name) => [name, ""])),
    format: (WEBHOOK_FORMATS.indexOf(webhook.format) + 1) as WebhookFormat,
    signature: webhook.signature === "hmac" ? Signature.HMAC : Signature.ED25519,
    publicKey: webhook.publicKey ?? "",
    ...toLimitFields(webhook),
    handshake,
    template: webhook.template ?? "",
    // False would be a choice if it came back in an update, and would reveal the token of a new URL.
    // A client that knows only this field must not take a shortened URL for the whole either.
    secretUrl: webhook.secretUrlId !== undefined || isUrlShortened ? true : undefined,
    oauth: oauth && {
      ...oauth,
      tokenUrl: isTokenUrlShortened ? originOf(oauth.tokenUrl) : oauth.tokenUrl,
      audience: oauth.audience ?? "",
      resource: oauth.resource ?? "",
    },
    tls: tls && { ca: tls.ca ?? "", clientCertificate: tls.clientCertificate ?? "" },
    extraSignature: extraSignature && {
      ...extraSignature,
      scheme: toSchemeMessage(extraSignature.scheme) as MessageInitShape<typeof SignatureSchemeSchema>,
    },
    eventHeaders: { ...webhook.eventHeaders },
    userAgent: webhook.userAgent ?? "",
    defaultedFields: [...(webhook.defaultedFields ?? [])],
    missingCredentials: [...(webhook.missingCredentials ?? [])],
    shortenedFields: [
      ...(isUrlShortened ? ["url"] : []),
      ...(isTokenUrlShortened ? ["oauth.token_url"] : []),
    ],
  };
  return { case: "webhook", value };
}

function hasMoreThanOrigin(url: string): boolean {
  return url.replace(/\/$/, "") !== originOf(url);
}

/** Catches an update that was made from a response with shortened URLs. */
function checkNotShortened(given: string | undefined, stored: string | undefined): string | undefined {
  return stored !== undefined && hasMoreThanOrigin(stored) && given === originOf(stored)
    ? 'This is only the origin of the stored URL, as a token without the scope subscriptions.write reads it. Give the whole URL, or end it with "/" to send to the root.'
    : undefined;
}

/** Implements `Driver.read`. An update keeps the signing keys, and a new webhook has none yet. */
export function readWebhook(
  message: Webhook,
  fields: FieldChecks,
  { tenant, policy }: Outbound,
  before?: PlainWebhook,
): PlainWebhook {
  const { check } = fields;
  const { url, secretUrlId } = readUrl(message, before, check);
  check("url", policy.checkUrl(url));
  check("url", checkNotShortened(url, before?.destination.url));
  const oauth = readOAuth(message, policy, check);
  check("oauth.token_url", checkNotShortened(oauth?.tokenUrl, before?.destination.oauth?.tokenUrl));
  const tls = readTls(message, check);
  if (tls !== undefined && ![url, oauth?.tokenUrl].some((each) => /^https:/i.test(each ?? "")))
    check("tls", "Certificates need an https URL. Change the URL, or remove them.");
  const { missing, ...credentials } = readCredentials(message, url, before, check);
  const { clientKey: key } = credentials;
  if (key !== undefined && checkCertificates(tls?.clientCertificate ?? "") === undefined) {
    const isLimited = tenant !== undefined && key !== before?.secrets.clientKey;
    const problem = checkClientKey(key, tls!.clientCertificate!);
    check("tls.client_key", problem ?? (isLimited ? checkTenantKey(key) : undefined));
  }
  const scheme = readExtraScheme(message, tenant, check);
  const extraKeys = scheme && readExtraKeys(message, scheme, check, before?.secrets.extraKeys);

  const { handshake, eventHeaders } = message;
  const signature = SIGNATURES[message.signature];
  if (signature === undefined) check("signature", "Must be HMAC or Ed25519.");
  const limits = readLimits(message, fields);
  const destination: WebhookDestination = {
    kind: "webhook",
    url: secretUrlId ? originOf(url) : url,
    secretUrlId,
    headerNames: Object.keys(message.headers),
    ...readFormat(message, tenant, check, before?.destination),
    signature: signature ?? "hmac",
    publicKey: before?.destination.publicKey,
    ...limits,
    handshake,
    oauth,
    tls,
    extraSignature: scheme && { scheme, hasSecret: extraKeys !== undefined },
    eventHeaders: Object.keys(eventHeaders).length > 0 ? eventHeaders : undefined,
    userAgent: readUserAgent(message, check),
    missingCredentials: missing.length > 0 ? missing : undefined,
  };
  const secrets = {
    ...credentials,
    url: secretUrlId ? url : undefined,
    keys: before?.secrets.keys ?? [],
    extraKeys,
  };
  const defaulted = message.defaultedFields.filter(
    (name) => !before || isSame(name, before.destination, destination),
  );
  return {
    destination: { ...destination, defaultedFields: defaulted.length > 0 ? defaulted : undefined },
    secrets,
  };
}

/** Whether two webhooks agree in the field that has this name in the API. */
function isSame(name: string, ...webhooks: [WebhookDestination, WebhookDestination]): boolean {
  const key = WebhookSchema.fields.find((field) => field.name === name)
    ?.localName as keyof WebhookDestination;
  // A secret of its own does not make the signature another one.
  const [a, b] = webhooks.map((each) => (key === "extraSignature" ? each[key]?.scheme : each[key]));
  return isDeepStrictEqual(a, b);
}

/** Returns undefined for Weir's own. */
export function readUserAgent({ userAgent }: Webhook, check: Check): string | undefined {
  if (userAgent === "") return undefined;
  const isTooLong = userAgent.length > MAX_USER_AGENT_LENGTH;
  check(
    "user_agent",
    isTooLong
      ? `Must be at most ${MAX_USER_AGENT_LENGTH} characters.`
      : checkCustomHeader("user-agent", userAgent),
  );
  return userAgent;
}

/** @param stored the webhook before an update. A change to another format drops its template. */
export function readFormat(
  { format: given, template }: Webhook,
  tenant: string | undefined,
  check: Check,
  stored?: WebhookDestination,
): Pick<WebhookDestination, "format" | "template"> {
  // Weir 0.12 and earlier chose "structured" by default, and the receivers of those webhooks may depend on it.
  const fallback = stored?.format === "structured" ? WebhookFormat.STRUCTURED : WebhookFormat.JSON;
  const format = WEBHOOK_FORMATS[(given || fallback) - 1];
  if (format === undefined) check("format", `Must be one of: ${WEBHOOK_FORMATS.join(", ")}.`);
  if (format !== "template") {
    if (template !== "" && template !== stored?.template)
      check(
        "template",
        "A template needs the format WEBHOOK_FORMAT_TEMPLATE. Set that, or remove the template.",
      );
    return { format: format ?? "json" };
  }
  const parsed = parseTemplate(template, tenant);
  if (!parsed.ok) for (const { description } of parsed.violations) check("template", description);
  return { format, template };
}

function readUrl(
  message: Webhook,
  before: PlainWebhook | undefined,
  check: Check,
): { url: string; secretUrlId: string | undefined } {
  const stored = before?.secrets.url;
  const url = stored !== undefined && message.url === originOf(stored) ? stored : message.url;
  // A URL that is stored as a visible one stays visible.
  const isNewWithToken = url !== before?.destination.url && urlHasToken(url);
  if (message.secretUrl ?? (stored !== undefined || isNewWithToken))
    return { url, secretUrlId: url === stored ? before!.destination.secretUrlId : randomUUID() };
  if (url !== message.url) check("url", "The stored URL is secret. To make it visible, enter it again.");
  return { url, secretUrlId: undefined };
}

function readOAuth(
  { oauth, headers }: Webhook,
  policy: AddressPolicy,
  check: Check,
): WebhookOAuth | undefined {
  const {
    tokenUrl = "",
    clientId = "",
    clientSecret = "",
    scope = "",
    audience = "",
    resource = "",
  } = oauth ?? {};
  if (tokenUrl + clientId + clientSecret + scope + audience + resource === "") return undefined;
  check("oauth.token_url", policy.checkUrl(tokenUrl));
  if (clientId === "") check("oauth.client_id", "Give the client id.");
  const texts = { client_id: clientId, client_secret: clientSecret, scope, audience, resource };
  for (const [field, value] of Object.entries(texts)) {
    if (value.length > MAX_OAUTH_LENGTH || /[^ -~]/.test(value))
      check(`oauth.${field}`, `Must be one line of at most ${MAX_OAUTH_LENGTH} printable ASCII characters.`);
  }
  if (Object.keys(headers).some((name) => name.toLowerCase() === "authorization"))
    check("headers", "OAuth sets the Authorization header. Remove the header, or OAuth.");
  return { tokenUrl, clientId, scope, ...(audience && { audience }), ...(resource && { resource }) };
}

function readTls({ tls }: Webhook, check: Check): WebhookDestination["tls"] {
  const { ca = "", clientCertificate = "", clientKey = "" } = tls ?? {};
  if (ca + clientCertificate + clientKey === "") return undefined;
  if (ca !== "") check("tls.ca", checkCertificates(ca));
  if (clientCertificate + clientKey !== "")
    check("tls.client_certificate", checkCertificates(clientCertificate));
  return { ca: ca || undefined, clientCertificate: clientCertificate || undefined };
}

function readCredentials(
  message: Webhook,
  url: string,
  before: PlainWebhook | undefined,
  check: Check,
): WebhookCredentials & { missing: string[] } {
  const { oauth, tls } = message;
  const old = before?.destination;
  const kept = originOf(url) === originOf(old?.url ?? "") ? before?.secrets : undefined;
  const missing: string[] = [];

  /** @param existed whether the webhook had this credential, or was waiting for it. */
  function required(field: string, value: string | undefined, existed: boolean): string | undefined {
    if (value) return value;
    if (existed) missing.push(field);
    else check(field, "Give a value. There is no stored one to keep.");
    return undefined;
  }

  const names = Object.keys(message.headers);
  if (names.length > MAX_HEADERS) check("headers", `At most ${MAX_HEADERS} headers are allowed.`);
  if (new Set(names.map((name) => name.toLowerCase())).size < names.length)
    check("headers", "Two header names differ only in case. Keep one.");
  const keptHeaders = new Map(Object.entries(kept?.headers ?? {}));
  const headers = new Map<string, string>();
  for (const [name, entered] of Object.entries(message.headers)) {
    const key = name.toLowerCase();
    const value = entered || (keptHeaders.get(key) ?? "");
    if (value === "" && old?.headerNames.some((each) => each.toLowerCase() === key)) {
      missing.push(`headers.${name}`);
      continue;
    }
    // A bad name is often a whole header line, with its secret.
    check(/^[\w-]{1,40}$/.test(name) ? `headers.${name}` : "headers", checkCustomHeader(name, value));
    headers.set(key, value);
  }

  // The secret goes to the token URL, and the tokens that it buys go to the webhook's URL, so both must stay.
  const isSameIssuer = originOf(oauth?.tokenUrl ?? "") === originOf(old?.oauth?.tokenUrl ?? "");
  const secret = oauth?.clientSecret || (isSameIssuer ? kept?.clientSecret : undefined);
  const key = tls?.clientKey || kept?.clientKey;
  return {
    headers: Object.fromEntries(headers),
    clientSecret: oauth?.tokenUrl ? required("oauth.client_secret", secret, Boolean(old?.oauth)) : undefined,
    clientKey: tls?.clientCertificate
      ? required("tls.client_key", key, Boolean(old?.tls?.clientCertificate))
      : undefined,
    missing,
  };
}
