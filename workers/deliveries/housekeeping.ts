import { type DeliveryPeriods } from "#core/retention/delivery-periods.ts";
import { MINUTE_MS } from "#core/time-units.ts";
import { type Keyring, ownerName } from "#destinations/keyring.ts";
import { type Database } from "#postgres/db/pool.ts";
import {
  applyRetention,
  cancelDeleted,
  cancelPrivate,
  correctQueueTimes,
  type DeliveryRetention,
  expirePullLeases,
  removeDeletedTenants,
} from "#postgres/deliveries/cleanup.ts";
import { type EventSource } from "#postgres/deliveries/due.ts";
import { applyMaxAges } from "#postgres/deliveries/expiry.ts";
import { maintainStarts } from "#postgres/deliveries/starts.ts";
import { reencryptSecrets, type SecretsKind } from "#postgres/subscriptions/reencrypt.ts";
import { type Logger } from "#runtime/log.ts";
import { type BackOff, BULK_STEP_MS, createPeriodicTask, type PeriodicTask } from "#runtime/periodic.ts";

import { type Consent } from "../retention/consent.ts";
import { type Scheduler } from "./scheduler.ts";

/**
 * These tasks need not be prompt: a pull ends its subscription's expired leases itself, and what is to be
 * cancelled is not sent meanwhile.
 */
const POLL_MS = 5_000;

/** The background tasks that keep the delivery tables correct and small. Any number of workers can run them. */
export function createHousekeeping(
  db: Database,
  store: EventSource,
  retention: DeliveryRetention,
  consent: Consent<DeliveryPeriods>,
  keyring: Keyring,
  log: Logger,
  backOff: BackOff,
): readonly PeriodicTask[] {
  const retentionIntervalMs = Math.min(
    MINUTE_MS,
    retention.expiryMs,
    retention.deliveredMs,
    retention.failedMs,
  );
  let retainedUpTo = 0;

  function reencrypt(secrets: Uint8Array, kind: SecretsKind, id: string): Uint8Array | undefined {
    const owner = kind === "source" ? { source: id } : id;
    try {
      return keyring.encrypt(keyring.decrypt(secrets, owner), owner);
    } catch (error) {
      log.warn(`The secrets of a ${kind} cannot be re-encrypted`, { [kind]: ownerName(owner), error });
      return undefined;
    }
  }

  async function retain(signal: AbortSignal): Promise<void> {
    const { inForce } = await consent.check(signal);
    retainedUpTo = await applyRetention(db, store, { ...retention, ...inForce }, signal, retainedUpTo);
  }

  async function reencryptAll(): Promise<void> {
    const keyId = keyring.currentKeyId;
    if (keyId !== undefined) await reencryptSecrets(db, keyId, reencrypt);
  }

  const bulk = { stuckAfterMs: BULK_STEP_MS };
  const poll = (name: string, step: (signal: AbortSignal) => Promise<void>): PeriodicTask =>
    createPeriodicTask(name, POLL_MS, log, step, { ...bulk, backOff });

  return [
    createPeriodicTask(
      "Expiring pull leases",
      POLL_MS,
      log,
      (signal) => expirePullLeases(db, store, signal),
      { backOff },
    ),
    poll("Cancelling the deliveries of deleted subscriptions", (signal) => cancelDeleted(db, signal)),
    poll("Removing what deleted tenants left", (signal) => removeDeletedTenants(db, signal)),
    poll("Cancelling tenants' deliveries of private types", (signal) => cancelPrivate(db, signal)),
    poll("Moving the starts of queues", () => maintainStarts(db)),
    poll("Correcting deliveries that were queued in the future", (signal) => correctQueueTimes(db, signal)),
    createPeriodicTask("Delivery retention", retentionIntervalMs, log, retain, bulk),
    createPeriodicTask("Re-encrypting secrets", MINUTE_MS, log, reencryptAll, bulk),
  ];
}

/** Fails the deliveries that pass their maximum age while they wait. It runs no statement unless there may be any. */
export function createMaxAgeTask(
  db: Database,
  store: EventSource,
  scheduler: Pick<Scheduler, "mayExpire">,
  log: Logger,
): PeriodicTask {
  // The first pass goes back to 1970.
  let lastPassAt = -performance.timeOrigin;
  return createPeriodicTask("Expiring deliveries past their maximum age", POLL_MS, log, async (signal) => {
    if (!scheduler.mayExpire) return false;
    const startedAt = performance.now();
    const isComplete = await applyMaxAges(db, store, startedAt - lastPassAt, signal);
    if (isComplete) lastPassAt = startedAt;
    return !isComplete;
  });
}
