import { randomUUID } from "node:crypto";
import { type Attempt } from "#core/deliveries/delivery.ts";
import { retriedStatuses } from "#core/deliveries/http-outcome.ts";
import { parseTimestamp } from "#core/encoding/timestamp.ts";
import { type CloudEvent } from "#core/event.ts";
import { formatSubscriptionName } from "#core/subscriptions/name.ts";
import { SUBSCRIPTION_EVENT_PREFIX, type WebhookDestination } from "#core/subscriptions/subscription.ts";
import { type SubscriptionRow } from "#postgres/deliveries/queue.ts";
import { type SubscriptionValues } from "#postgres/subscriptions/store.ts";
import { createEndpoint } from "#webhooks/endpoint.ts";
import { requestConsent } from "#webhooks/handshake.ts";
import { type Webhooks } from "#webhooks/index.ts";
import { SecretKeyError, type WebhookSecrets } from "#webhooks/keyring.ts";
import { generateSigningKey, webhookId } from "#webhooks/signing.ts";
import { toConnectError } from "../rpc/errors.ts";
import { createSemaphore } from "../semaphore.ts";
import { Code } from "@connectrpc/connect";
import { failedPrecondition, wrongDestination } from "./errors.ts";

/** The stored parts of a webhook, and the secret to show once. */
export interface Prepared extends Pick<SubscriptionValues, "destination" | "secrets"> {
  /** A new HMAC secret, or "". */
  readonly secret: string;
}

export interface PrepareRequest {
  readonly id: string;
  readonly destination: WebhookDestination;
  readonly headers: Readonly<Record<string, string>>;
  /** The subscription before an update. Its keys are kept, and so is its consent if the URL is the same. */
  readonly current?: SubscriptionRow;
  readonly skipHandshake?: boolean;
}

/** The parts of SubscriptionService that handle secrets or contact an endpoint. */
export interface WebhookSetup {
  prepare(request: PrepareRequest, signal: AbortSignal): Promise<Prepared>;
  /** The stored header values, by lower-case name. */
  headersOf(subscription: SubscriptionRow): Readonly<Record<string, string>>;
  /** Adds a new signing key. The older ones expire by `oldKeysExpireAt`, in milliseconds since 1970. */
  rotate(subscription: SubscriptionRow, oldKeysExpireAt: number): Prepared;
  sendTest(subscription: SubscriptionRow, signal: AbortSignal): Promise<Attempt>;
}

/** Every key adds a signature to each request. */
const MAX_SIGNING_KEYS = 5;
const MAX_CONCURRENT_REQUESTS = 32;

export function createWebhookSetup({ client, keyring, origin }: Webhooks): WebhookSetup {
  const requests = createSemaphore({ concurrency: MAX_CONCURRENT_REQUESTS, queue: 0, waitMs: 0 });

  async function limited<T>(signal: AbortSignal, request: () => Promise<T>): Promise<T> {
    using permit = await requests.acquire(signal);
    if (permit !== undefined) return await request();
    const message = "Too many concurrent test and handshake requests. Retry later.";
    throw toConnectError({ code: Code.Unavailable, reason: "ADMIN_CAPACITY", message, retryAfterMs: 1_000 });
  }

  function open({ id, destination, secrets }: SubscriptionRow): {
    destination: WebhookDestination;
    secrets: WebhookSecrets;
  } {
    if (destination.kind !== "webhook") throw wrongDestination(id, "webhook");
    return { destination, secrets: withKeyring(() => keyring.decrypt(secrets!, id)) };
  }

  function seal(
    id: string,
    destination: WebhookDestination,
    secrets: WebhookSecrets,
  ): Omit<Prepared, "secret"> {
    return { destination, secrets: withKeyring(() => keyring.encrypt(secrets, id)) };
  }

  function withNewKey(
    id: string,
    destination: WebhookDestination,
    { keys, headers }: WebhookSecrets,
  ): Prepared {
    const { secret, publicKey } = generateSigningKey(destination.signature);
    const sealed = seal(id, { ...destination, publicKey }, { headers, keys: [{ secret }, ...keys] });
    return { ...sealed, secret: publicKey === undefined ? secret : "" };
  }

  return {
    async prepare({ id, destination, current, skipHandshake, ...request }, signal) {
      const headers = Object.fromEntries(
        Object.entries(request.headers).map(([name, value]) => [name.toLowerCase(), value]),
      );
      const before = current && open(current);
      const prepared =
        before === undefined
          ? withNewKey(id, destination, { keys: [], headers })
          : {
              ...seal(
                id,
                { ...destination, publicKey: before.destination.publicKey },
                { ...before.secrets, headers },
              ),
              secret: "",
            };
      if (!destination.handshake || skipHandshake === true) return prepared;

      const consent =
        before?.destination.handshake && before.destination.url === destination.url
          ? ({ isGranted: true, allowedPerMinute: before.destination.allowedPerMinute } as const)
          : await limited(signal, () => requestConsent(client, { ...destination, origin, headers }));
      if (!consent.isGranted)
        throw failedPrecondition(
          "HANDSHAKE_FAILED",
          `The endpoint did not consent to the webhook handshake. ${consent.reason}`,
        );
      const { allowedPerMinute } = consent;
      return {
        ...prepared,
        destination: { ...(prepared.destination as WebhookDestination), allowedPerMinute },
      };
    },

    headersOf: (subscription) => open(subscription).secrets.headers,

    rotate(subscription, oldKeysExpireAt) {
      const { destination, secrets } = open(subscription);
      const now = Date.now();
      const keys = secrets.keys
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
      return withNewKey(subscription.id, destination, { ...secrets, keys });
    },

    async sendTest(subscription, signal) {
      const post = createEndpoint({
        ...open(subscription),
        client,
        origin,
        retryStatuses: retriedStatuses(subscription.retry),
      });
      const event = testEvent(subscription.id);
      const id = webhookId(subscription.uid, event.source, event.id, 0n);
      const { attempt } = await limited(signal, () => post(id, { event }).sent);
      return { ...attempt, probe: false };
    },
  };
}

function withKeyring<T>(work: () => T): T {
  try {
    return work();
  } catch (error) {
    throw error instanceof SecretKeyError ? failedPrecondition("SECRET_KEY_MISSING", error.message) : error;
  }
}

function testEvent(subscriptionId: string): CloudEvent {
  const subject = formatSubscriptionName(subscriptionId);
  return {
    id: randomUUID(),
    source: "/weir",
    type: `${SUBSCRIPTION_EVENT_PREFIX}test`,
    subject,
    time: parseTimestamp(new Date().toISOString()),
    datacontenttype: "application/json",
    dataschema: undefined,
    extensions: new Map(),
    data: { bytes: Buffer.from(JSON.stringify({ subscription: subject })), protoType: undefined },
  };
}
