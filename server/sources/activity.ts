import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { type Missing } from "#core/sources/event.ts";
import { type Activity, KEPT_REJECTIONS, type NewRejection } from "#postgres/sources/activity.ts";
import { type Logger } from "#runtime/log.ts";
import { createPeriodicTask } from "#runtime/periodic.ts";
import { type Service } from "#runtime/service.ts";

/** Collects what sources receive, and saves that in the background, so that no request waits for it or causes a write. */
export interface ActivityLog extends Service {
  accepted(source: bigint, missing: Missing): void;
  answeredHandshake(source: bigint): void;
  /**
   * @param digest that of a verified request. If an earlier rejection had it, this one is recorded as not verified, so that
   * replays of one captured request cannot push out the provider's other requests.
   */
  rejected(source: bigint, rejection: Omit<NewRejection, "time">, digest: string | undefined): void;
}

const SAVE_MS = 2_000;
const SOURCES_PER_SAVE = 20;
const MAX_DIGESTS = 10_000;
/** An unavailable database must not delay the shutdown for longer. */
const LAST_SAVE_MS = 2_000;

/** Creates the collector. What cannot be saved is kept for the next attempt, and lost if the server stops first. */
export function createActivityLog(
  save: (bySource: readonly (readonly [key: bigint, activity: Activity])[]) => Promise<void>,
  log: Logger,
): ActivityLog {
  const unsaved = new Map<bigint, Activity>();
  const digests = new Set<string>();

  function activityOf(source: bigint): Activity {
    return unsaved.getOrInsertComputed(source, () => ({
      accepted: 0,
      missingIds: 0,
      missingTypes: 0,
      rejected: {},
      rejections: [],
    }));
  }

  function isRepeated(digest: string): boolean {
    const isKnown = digests.delete(digest);
    digests.add(digest);
    if (digests.size > MAX_DIGESTS) digests.delete(digests.values().next().value!);
    return isKnown;
  }

  async function flush(): Promise<void> {
    const keys = [...unsaved.keys()];
    while (keys.length > 0) {
      const batch = keys.splice(0, SOURCES_PER_SAVE).map((key) => [key, unsaved.get(key)!] as const);
      for (const [key, activity] of batch) {
        unsaved.delete(key);
        removeOldest(activity.rejections);
      }
      try {
        await save(batch);
      } catch (error) {
        for (const [key, earlier] of batch) unsaved.set(key, combine(earlier, activityOf(key)));
        throw error;
      }
    }
  }

  return {
    name: "source activity",
    ready: Promise.resolve(),
    async run(signal) {
      const saved = createPeriodicTask("Saving what sources have received", SAVE_MS, log, flush)
        .run(signal)
        .then(flush)
        .catch((error: unknown) => log.warn("Cannot save what sources have received", { error }));
      if (!signal.aborted) await once(signal, "abort");
      await Promise.race([saved, sleep(LAST_SAVE_MS, undefined, { ref: false })]);
    },
    accepted(source, missing) {
      const activity = activityOf(source);
      activity.accepted += 1;
      if (missing.id) activity.missingIds += 1;
      if (missing.type) activity.missingTypes += 1;
      activity.lastAcceptTime = new Date();
    },
    answeredHandshake(source) {
      activityOf(source).lastHandshakeTime = new Date();
    },
    rejected(source, rejection, digest) {
      const { rejected, rejections } = activityOf(source);
      const count = (rejected[rejection.reason] ?? 0) + 1;
      rejected[rejection.reason] = count;
      const isReplay = digest !== undefined && isRepeated(`${source} ${digest}`);
      rejections.push({ ...rejection, verified: rejection.verified && !isReplay, time: new Date() });
      if (count % KEPT_REJECTIONS.unverified === 0) removeOldest(rejections);
    },
  };
}

function combine(earlier: Activity, later: Activity): Activity {
  const rejected = { ...earlier.rejected };
  for (const [reason, count] of Object.entries(later.rejected))
    rejected[reason] = (rejected[reason] ?? 0) + count;
  return {
    ...earlier,
    ...later,
    accepted: earlier.accepted + later.accepted,
    missingIds: earlier.missingIds + later.missingIds,
    missingTypes: earlier.missingTypes + later.missingTypes,
    rejected,
    rejections: [...earlier.rejections, ...later.rejections],
  };
}

/** Leaves what PostgreSQL would keep. */
function removeOldest(rejections: NewRejection[]): void {
  const room: Record<keyof typeof KEPT_REJECTIONS, number> = { ...KEPT_REJECTIONS };
  const kept = rejections
    .toReversed()
    .filter(({ verified }) => room[verified ? "verified" : "unverified"]-- > 0);
  rejections.splice(0, Infinity, ...kept.toReversed());
}
