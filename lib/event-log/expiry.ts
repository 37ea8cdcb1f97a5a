import { toMicrosWithin } from "#core/encoding/timestamp.ts";

import { type Admin } from "./log.ts";
import { type Topic } from "./topics.ts";

/** When the records that a topic has at `now` (in milliseconds) will have expired, in microseconds since 1970; null if never. */
export async function expiryOf(
  admin: Pick<Admin, "longestRetention">,
  topic: Topic,
  now: number,
): Promise<bigint | null> {
  const retentionMs = await admin.longestRetention(topic);
  return retentionMs === Infinity ? null : toMicrosWithin(now + retentionMs);
}
