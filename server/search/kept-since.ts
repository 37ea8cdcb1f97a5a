import { type StoredLog } from "#core/store/log.ts";

/** Returns the time before which retention has removed events, in microseconds since 1970; undefined if it has removed none. */
export async function findKeptSince(
  store: Pick<StoredLog, "retained">,
  topic: string,
  signal: AbortSignal,
): Promise<bigint | undefined> {
  const { hasRemovedEvents, since = Date.now() } = await store.retained(topic, signal);
  return hasRemovedEvents ? BigInt(since) * 1_000n : undefined;
}
