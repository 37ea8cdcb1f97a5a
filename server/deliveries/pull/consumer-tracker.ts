import { CONSUMER_TIMEOUT_MS, MAX_CONSUMERS } from "#core/subscriptions/consumer.ts";
import { type ConsumerActivity, storedName } from "#postgres/subscriptions/consumers.ts";

/** How a pull client introduces itself. Each text may be empty. */
export type Consumer = Pick<ConsumerActivity, "name" | "instance" | "client">;

/** The functions of lib/postgres/subscriptions/consumers.ts. */
export interface ConsumerStore {
  save(activity: readonly ConsumerActivity[]): Promise<void>;
  hasSilent(): Promise<boolean>;
  expire(): Promise<void>;
}

/** Collects the calls of consumers in memory, so that a pull needs no write for them. */
export interface ConsumerTracker {
  /** Notes a call. It is saved within ten seconds, or by the next step if the consumer has just started or stops. */
  note(subscription: number, consumer: Consumer, isStopping?: boolean): void;
  /** Saves and expires what is due. Call it about once a second. */
  step(): Promise<void>;
  /** Saves every call that is not saved yet. */
  flush(): Promise<void>;
}

interface Entry {
  latest: ConsumerActivity;
  saved?: ConsumerActivity;
}

const UNNAMED: Consumer = { name: "", instance: "", client: "" };
const INTERVAL_MS = 10_000;
/** If no step succeeds for this long, PostgreSQL or this process was stalled. */
const STALL_MS = 10_000;

export function createConsumerTracker(store: ConsumerStore): ConsumerTracker {
  const bySubscription = new Map<number, Map<string, Entry>>();
  let isUrgent = false;
  let nextRoundAt = 0;
  let lastStepAt = -Infinity;
  let availableSince = Infinity;

  function note(subscription: number, consumer: Consumer, isStopping = false): void {
    const entries = bySubscription.getOrInsertComputed(subscription, () => new Map());
    const caller = entries.has(storedName(consumer)) || entries.size < MAX_CONSUMERS ? consumer : UNNAMED;
    const name = storedName(caller);
    // The entry without a name stands for any number of clients.
    if (name === "" && isStopping) return;
    const entry = entries.get(name);
    const lastSeenAt = performance.now();
    const stoppedAt = isStopping ? lastSeenAt : entry?.latest.stoppedAt;
    const latest = { subscription, ...caller, lastSeenAt, stoppedAt };
    if (entry === undefined) entries.set(name, { latest });
    else entry.latest = latest;
    isUrgent ||= entry === undefined || (stoppedAt ?? -Infinity) > lastSeenAt - CONSUMER_TIMEOUT_MS;
  }

  async function flush(): Promise<void> {
    forgetSilent();
    const unsaved = [...bySubscription.values()]
      .flatMap((entries) => Array.from(entries.values()))
      .filter(({ latest, saved }) => latest !== saved);
    if (unsaved.length === 0) return;
    const activity = unsaved.map(({ latest }) => latest);
    await store.save(activity);
    for (const [index, entry] of unsaved.entries()) entry.saved = activity[index]!;
  }

  // An old call is dropped even if it is unsaved. Its consumer may have told another server of its stop, and PostgreSQL may have
  // forgotten that by now. The call would then bring back a consumer that seems to have crashed.
  function forgetSilent(): void {
    const limit = performance.now() - CONSUMER_TIMEOUT_MS;
    for (const [subscription, entries] of bySubscription) {
      for (const [name, { latest, saved }] of entries)
        if (latest.lastSeenAt < limit && (latest === saved || latest.stoppedAt === undefined))
          entries.delete(name);
      if (entries.size === 0) bySubscription.delete(subscription);
    }
  }

  async function step(): Promise<void> {
    const isRoundDue = performance.now() >= nextRoundAt;
    if (isRoundDue || isUrgent) {
      isUrgent = false;
      await flush();
    }
    const hasSilent = isRoundDue && (await store.hasSilent());
    const now = performance.now();
    if (now - lastStepAt > STALL_MS) availableSince = now;
    lastStepAt = now;
    if (!isRoundDue) return;
    nextRoundAt = now + INTERVAL_MS;
    // After an outage of Weir, every consumer seems silent. Each gets the whole timeout to call again.
    if (hasSilent && now - availableSince >= CONSUMER_TIMEOUT_MS) await store.expire();
  }

  return { note, step, flush };
}
