import { type CloudEvent } from "./event.ts";
import { encodeUtf8 } from "./encoding/utf8.ts";

/**
 * Returns the key that determines an event's partition; events with the same key stay in order. It is the
 * `partitionkey` extension if not empty (CloudEvents Kafka binding § 3.1), otherwise `source#subject`, or `source` if
 * there is no subject. Changing this rule breaks ordering for existing topics, as does changing the partition count.
 */
export function partitionKey(event: CloudEvent): string {
  const key = event.extensions.get("partitionkey");
  if (key) return key;
  return event.subject === undefined ? event.source : `${event.source}#${event.subject}`;
}

/** Returns the partition that Kafka's Java client would choose for the key. */
export function partitionFor(key: string, count: number): number {
  return partitionForKey(encodeUtf8(key), count);
}

/** Like {@link partitionFor}, for a binary key. */
export function partitionForKey(key: Uint8Array, count: number): number {
  return (murmur2(key) & 0x7fffffff) % count;
}

/** 32-bit MurmurHash2 with the seed of Kafka's Java client. The result is signed, as in Java. */
export function murmur2(bytes: Uint8Array): number {
  const multiplier = 0x5bd1e995;
  const rest = bytes.length % 4;
  const whole = bytes.length - rest;
  let hash = 0x9747b28c ^ bytes.length;
  for (let at = 0; at < whole; at += 4) {
    let word = bytes[at]! | (bytes[at + 1]! << 8) | (bytes[at + 2]! << 16) | (bytes[at + 3]! << 24);
    word = Math.imul(word, multiplier);
    word ^= word >>> 24;
    hash = Math.imul(hash, multiplier) ^ Math.imul(word, multiplier);
  }
  if (rest === 3) hash ^= bytes[whole + 2]! << 16;
  if (rest >= 2) hash ^= bytes[whole + 1]! << 8;
  if (rest >= 1) hash = Math.imul(hash ^ bytes[whole]!, multiplier);
  hash ^= hash >>> 13;
  hash = Math.imul(hash, multiplier);
  return hash ^ (hash >>> 15);
}
