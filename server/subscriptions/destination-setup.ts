import { randomUUID } from "node:crypto";
import { Code } from "@connectrpc/connect";

import { type Attempt } from "#core/deliveries/delivery.ts";
import { type Result } from "#core/reason.ts";
import { ownerOf } from "#core/subscriptions/name.ts";
import { isPush, type Subscription } from "#core/subscriptions/subscription.ts";
import { type OutgoingEvent } from "#core/subscriptions/template-fields.ts";
import { type NewSecrets, type Plain } from "#destinations/driver.ts";
import { type Exchange } from "#destinations/http-client.ts";
import { type Destinations, driverOf } from "#destinations/index.ts";
import { SecretKeyError } from "#destinations/keyring.ts";
import { webhookId } from "#destinations/webhook-id.ts";
import { type SubscriptionValues } from "#postgres/subscriptions/store.ts";

import { onAbort } from "../rpc/call.ts";
import { toConnectError } from "../rpc/errors.ts";
import { createSemaphore } from "#runtime/semaphore.ts";
import { failedPrecondition, wrongDestination } from "./errors.ts";

/** The stored parts of a destination, and the secret to show once. */
export interface Prepared extends Pick<SubscriptionValues, "destination" | "secrets"> {
  /** A new signing secret, or "". */
  readonly secret: string;
}

export interface PrepareRequest {
  readonly id: string;
  /** The destination before an update. */
  readonly before?: Plain | undefined;
  /** The signing secret of a new destination, or "" for a random key. */
  readonly secret?: string;
  /** The receiver is not contacted. */
  readonly validateOnly?: boolean;
}

/** The parts of SubscriptionService that handle secrets or contact a receiver. */
export interface DestinationSetup {
  /** Decrypts a subscription's destination. Returns undefined for a pull subscription. */
  open(subscription: Subscription): Plain | undefined;
  prepare(plain: Plain, request: PrepareRequest, signal: AbortSignal): Promise<Prepared>;
  /** See `Driver.signing.addKey`. */
  rotate(subscription: Subscription, given: NewSecrets, oldKeysExpireAt: number): Prepared;
  sendTest(subscription: Subscription, event: OutgoingEvent, signal: AbortSignal): Promise<Attempt>;
}

/** Concurrent tests and handshakes. Tenants together have their own, so that they cannot use up the operator's. */
const MAX_OPERATOR_REQUESTS = 32;
const MAX_TENANT_REQUESTS = 256;

/** @param checkHold rejects while no endpoint may be contacted. */
export function createDestinationSetup(
  { keyring, outboundFor, endpointOf }: Destinations,
  checkHold: () => Promise<void>,
): DestinationSetup {
  const ofOperator = createSemaphore({ concurrency: MAX_OPERATOR_REQUESTS, queue: 0, waitMs: 0 });
  const ofTenants = createSemaphore({ concurrency: MAX_TENANT_REQUESTS, queue: 0, waitMs: 0 });

  async function run<T>(id: string, signal: AbortSignal, start: () => Exchange<T>): Promise<T> {
    using permit = await (ownerOf(id) === undefined ? ofOperator : ofTenants).acquire(signal);
    if (permit === undefined) {
      const message = "Too many concurrent test and handshake requests. Retry later.";
      throw toConnectError({
        code: Code.Unavailable,
        reason: "ADMIN_CAPACITY",
        message,
        retryAfterMs: 1_000,
      });
    }
    await checkHold();
    const { result, abort } = start();
    // A caller's limits count its open calls, so a request must not outlast its call.
    onAbort(signal, () => abort("The call has ended."));
    return await result;
  }

  function open({ id, destination, secrets }: Subscription): Plain | undefined {
    if (!isPush(destination)) return undefined;
    return { destination, secrets: withKeyring(id, () => keyring.decrypt(secrets!, id)) };
  }

  const encrypt = (id: string, { secrets }: Plain): Uint8Array =>
    withKeyring(id, () => keyring.encrypt(secrets, id));

  return {
    open,

    async prepare(plain, { id, before, secret = "", validateOnly = false }, signal) {
      const driver = driverOf(plain.destination.kind);
      const keyed =
        before === undefined && driver.signing
          ? required(driver.signing.addKey(plain, { secret }, 0))
          : { ...plain, secret: "" };
      const prepared = { ...keyed, secrets: encrypt(id, keyed) };
      if (validateOnly || driver.confirm === undefined) return prepared;
      const confirmed = await driver.confirm(
        keyed,
        outboundFor(id),
        (start) => run(id, signal, start),
        before?.destination,
      );
      return { ...prepared, destination: required(confirmed) };
    },

    rotate(subscription, given, oldKeysExpireAt) {
      const plain = open(subscription);
      const added = plain && driverOf(plain.destination.kind).signing?.addKey(plain, given, oldKeysExpireAt);
      if (added === undefined) throw wrongDestination(subscription.id, "webhook");
      const keyed = required(added);
      return { ...keyed, secrets: encrypt(subscription.id, keyed) };
    },

    async sendTest(subscription, event, signal) {
      const { id, uid, destination } = subscription;
      if (!isPush(destination)) throw wrongDestination(id, "webhook");
      const send = withKeyring(id, () => endpointOf({ ...subscription, destination }));
      if (destination.missingCredentials !== undefined)
        throw failedPrecondition(
          "CREDENTIALS_MISSING",
          `The destination's origin changed. Enter these credentials again, or remove those that are optional: ${destination.missingCredentials.join(", ")}.`,
        );
      // Not the id of the event's delivery, which a receiver would skip as a repeat, now or when it arrives.
      const { attempt } = await run(id, signal, () => send(webhookId(uid, "", randomUUID(), 0n), event));
      return { ...attempt, probe: false };
    },
  };
}

function required<T>(result: Result<T>): T {
  if (result.ok) return result.value;
  throw failedPrecondition(result.violations[0].reason, result.violations[0].description);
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
