import { listCheckpointTimes } from "#postgres/consumers/checkpoints.ts";
import { type Database } from "#postgres/db/pool.ts";

/** Returns, by partition, for how many milliseconds a checkpoint has at least stood still. */
export type CheckpointAges = (signal: AbortSignal) => Promise<ReadonlyMap<number, number>>;

/**
 * A takeover also updates a checkpoint, so workers that crash or retry again and again would seem to make progress.
 * The result therefore remembers the offsets of earlier calls, and is best called regularly.
 */
export function createCheckpointAges(
  database: Database,
  persist: { readonly group: string; readonly topic: string },
): CheckpointAges {
  const seen = new Map<number, { readonly position: string; readonly since: number }>();
  return async (signal) => {
    const rows = await listCheckpointTimes(database, persist, signal);
    const now = performance.now();
    return new Map(
      rows.map(({ partition, generation, nextOffset, ageMs }) => {
        const [position, before] = [`${generation}/${nextOffset}`, seen.get(partition)];
        const since = Math.min(now - ageMs, before?.position === position ? before.since : Infinity);
        seen.set(partition, { position, since });
        return [partition, now - since];
      }),
    );
  };
}
