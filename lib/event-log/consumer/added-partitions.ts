import { type ConsumerAdmin } from "./member.ts";
import { pause, within } from "../waiting.ts";

/** How often the topic's partitions are counted. No shorter than the time for which a client caches metadata. */
const CHECK_INTERVAL_MS = 5_000;

/** Returns a topic's partition count, or 0 if the log does not report it promptly or the signal is aborted. */
export async function countPartitions(
  admin: Pick<ConsumerAdmin, "partitionCount">,
  topic: string,
  signal: AbortSignal,
): Promise<number> {
  return within(CHECK_INTERVAL_MS, "Counting partitions", admin.partitionCount(topic), signal).catch(() => 0);
}

/**
 * Resolves with the partition count once it exceeds `known`, or with undefined when the signal is aborted. A log does
 * not rebalance a group when its topic grows, so a member must notice that and rejoin.
 */
export async function waitForAddedPartitions(
  admin: Pick<ConsumerAdmin, "partitionCount">,
  topic: string,
  known: number,
  signal: AbortSignal,
): Promise<number | undefined> {
  let count = known;
  for (;;) {
    // Also waits after the growth is seen, so that the group leader's metadata includes it by the time it assigns.
    await pause(CHECK_INTERVAL_MS, signal);
    if (signal.aborted) return undefined;
    if (count > known) return count;
    count = await countPartitions(admin, topic, signal);
  }
}
