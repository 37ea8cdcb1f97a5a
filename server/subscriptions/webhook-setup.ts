import { randomUUID } from "node:crypto";
import { Code } from "@connectrpc/connect";

import { type Attempt } from "#core/deliveries/delivery.ts";
import { retriedStatuses } from "#core/deliveries/http-outcome.ts";
import { ownerOf } from "#core/subscriptions/name.ts";
import { isSameUrl, needsVersion2, type WebhookDestination } from "#core/subscriptions/subscription.ts";
import { type OutgoingEvent } from "#core/subscriptions/template-fields.ts";
import { createEndpoint } from "#destinations/webhook/endpoint.ts";
import { requestConsent } from "#destinations/webhook/handshake.ts";
import { type Webhooks } from "#destinations/webhook/index.ts";
import { SecretKeyError, type WebhookSecrets } from "#destinations/webhook/keyring.ts";
import { requesterFor } from "#destinations/webhook/requester.ts";
import { generateSigningKey, webhookId } from "#destinations/webhook/signing.ts";
import { type SubscriptionRow } from "#postgres/subscriptions/queue.ts";
import { type SubscriptionValues } from "#postgres/subscriptions/store.ts";

import { onAbort } from "../rpc/call.ts";
import { toConnectError } from "../rpc/errors.ts";
import { createSemaphore } from "../semaphore.ts";
import { failedPrecondition, wrongDestination } from "./errors.ts";
import { type PlainWebhook } from "./webhook-validation.ts";

/** The stored parts of a webhook, and the secret to show once. */
export interface Prepared extends Pick<SubscriptionValues, "destination" | "secrets"> {
  /** A new HMAC secret, or "". */
  readonly secret: string;
}

/** A stored webhook, decrypted. */
export interface OpenedWebhook extends PlainWebhook {
  readonly keys: WebhookSecrets["keys"];
}

export interface PrepareRequest {
  readonly id: string;
  readonly webhook: PlainWebhook;
  /** The webhook before an update. Its keys are kept, and so is its consent if the URL is the same. */
  readonly before?: OpenedWebhook | undefined;
  /** The HMAC secret of a new webhook, or "" for a random key. */
  readonly secret?: string;
  readonly skipHandshake?: boolean;
}

/** The parts of SubscriptionService that handle secrets or contact an endpoint. */
export interface WebhookSetup {
  /** Throws WRONG_DESTINATION for a pull subscription. */
  open(subscription: SubscriptionRow): OpenedWebhook;
  prepare(request: PrepareRequest, signal: AbortSignal): Promise<Prepared>;
  /** Adds a signing key: `secret`, or a random one. The older ones expire by `oldKeysExpireAt`, in milliseconds since 1970. */
  rotate(subscription: SubscriptionRow, secret: string, oldKeysExpireAt: number): Prepared;
  sendTest(subscription: SubscriptionRow, event: OutgoingEvent, signal: AbortSignal): Promise<Attempt>;
}

/** Every key adds a signature to each request. */
const MAX_SIGNING_KEYS = 5;
/** Concurrent tests and handshakes. Tenants together have their own, so that they cannot use up the operator's. */
const MAX_OPERATOR_REQUESTS = 32;
const MAX_TENANT_REQUESTS = 256;

export function createWebhookSetup({ outboundFor, keyring, origin }: Webhooks): WebhookSetup {
  const ofOperator = createSemaphore({ concurrency: MAX_OPERATOR_REQUESTS, queue: 0, waitMs: 0 });
  const ofTenants = createSemaphore({ concurrency: MAX_TENANT_REQUESTS, queue: 0, waitMs: 0 });

  async function limited<T>(id: string, signal: AbortSignal, request: () => Promise<T>): Promise<T> {
    using permit = await (ownerOf(id) === undefined ? ofOperator : ofTenants).acquire(signal);
    if (permit !== undefined) return await request();
    const message = "Too many concurrent test and handshake requests. Retry later.";
    throw toConnectError({ code: Code.Unavailable, reason: "ADMIN_CAPACITY", message, retryAfterMs: 1_000 });
  }

  function open({ id, destination, secrets }: SubscriptionRow): OpenedWebhook {
    if (destination.kind !== "webhook") throw wrongDestination(id, "webhook");
    const { keys, ...credentials } = withKeyring(id, () => keyring.decrypt(secrets!, id));
    return { destination, credentials, keys };
  }

  function seal(id: string, { destination, credentials, keys }: OpenedWebhook): Prepared {
    const secrets = { ...credentials, keys, isVersion2: needsVersion2(destination) };
    return { destination, secrets: withKeyring(id, () => keyring.encrypt(secrets, id)), secret: "" };
  }

  function withNewKey(
    id: string,
    { destination, credentials, keys }: OpenedWebhook,
    given: string,
  ): Prepared {
    const { secret, publicKey } =
      given === "" ? generateSigningKey(destination.signature) : { secret: given };
    const others = keys.filter((key) => key.secret !== secret);
    const sealed = seal(id, {
      destination: { ...destination, publicKey },
      credentials,
      keys: [{ secret }, ...others],
    });
    return { ...sealed, secret: publicKey === undefined ? secret : "" };
  }

  /** Returns the rate that the endpoint grants. */
  async function consentOf(
    { id, webhook: { destination, credentials }, before }: PrepareRequest,
    signal: AbortSignal,
  ): Promise<number | undefined> {
    if (before && hasHandshake(before.destination) && isSameUrl(before.destination, destination))
      return before.destination.allowedPerMinute;
    const request = requesterFor(outboundFor(id).client, destination, credentials, ownerOf(id));
    const consent = await limited(id, signal, () =>
      requestConsent((options) => abortOn(signal, request(options)), origin),
    );
    if (consent.isGranted) return consent.allowedPerMinute;
    throw failedPrecondition(
      "HANDSHAKE_FAILED",
      `The endpoint did not consent to the webhook handshake. ${consent.reason}`,
    );
  }

  return {
    open,

    async prepare(request, signal) {
      const { id, webhook, before, secret = "", skipHandshake = false } = request;
      const prepared =
        before === undefined
          ? withNewKey(id, { ...webhook, keys: [] }, secret)
          : seal(id, {
              destination: { ...webhook.destination, publicKey: before.destination.publicKey },
              credentials: webhook.credentials,
              keys: before.keys,
            });
      if (skipHandshake || !hasHandshake(webhook.destination)) return prepared;
      const allowedPerMinute = await consentOf(request, signal);
      return {
        ...prepared,
        destination: { ...(prepared.destination as WebhookDestination), allowedPerMinute },
      };
    },

    rotate(subscription, given, oldKeysExpireAt) {
      const webhook = open(subscription);
      const now = Date.now();
      const keys = webhook.keys
        .map(({ secret, expiresAt = Infinity }) => ({
          secret,
          expiresAt: Math.min(expiresAt, oldKeysExpireAt),
        }))
        .filter(({ expiresAt }) => expiresAt > now);
      if (keys.length >= MAX_SIGNING_KEYS)
        throw failedPrecondition(
          "TOO_MANY_SECRETS",
          `${MAX_SIGNING_KEYS} keys are already signing. Wait for one to expire, or rotate with an overlap of 0.`,
        );
      return withNewKey(subscription.id, { ...webhook, keys }, given);
    },

    async sendTest(subscription, event, signal) {
      const { destination, credentials, keys } = open(subscription);
      if (destination.missingCredentials !== undefined)
        throw failedPrecondition(
          "CREDENTIALS_MISSING",
          `The webhook's origin changed. Enter these credentials again, or remove them: ${destination.missingCredentials.join(", ")}.`,
        );
      const post = createEndpoint({
        destination,
        secrets: { ...credentials, keys },
        client: outboundFor(subscription.id).client,
        tenant: ownerOf(subscription.id),
        origin,
        retryStatuses: retriedStatuses(subscription.retry),
      });
      // Not the id of the event's delivery, which a receiver would skip as a repeat, now or when it arrives.
      const id = webhookId(subscription.uid, "", randomUUID(), 0n);
      const { attempt } = await limited(subscription.id, signal, () => abortOn(signal, post(id, event)).sent);
      return { ...attempt, probe: false };
    },
  };
}

/** An endpoint may need credentials to consent, so the handshake waits for the update that enters them. */
function hasHandshake({ handshake, missingCredentials }: WebhookDestination): boolean {
  return handshake && missingCredentials === undefined;
}

/** A caller's limits count its open calls, so a request must not outlast its call. */
function abortOn<T extends { abort(error: string): void }>(signal: AbortSignal, request: T): T {
  onAbort(signal, () => request.abort("The call has ended."));
  return request;
}

function withKeyring<T>(id: string, work: () => T): T {
  try {
    return work();
  } catch (error) {
    if (!(error instanceof SecretKeyError)) throw error;
    const forTenant =
      "Webhooks are unavailable, because the server lacks the key for their secrets. Contact its operator.";
    throw failedPrecondition("SECRET_KEY_MISSING", ownerOf(id) === undefined ? error.message : forTenant);
  }
}
