import { createHash, hash } from "node:crypto";

import { comparedContentOf } from "../../lib/frontend/cloudevents/content.ts";
import { comparedWithDerivedKey } from "../../lib/frontend/cloudevents/keys.ts";
import { hasDerivedKey } from "../../sdk/cloudevents/copied-key.ts";
import { attributeOf, type CloudEvent } from "../../sdk/index.ts";

/** What an event shares with an earlier one that has other content: its source, id and time, or its idempotency key. */
export type Conflict = "identity" | "key";

/** Returns how an event conflicts with an earlier one, if it does. Remembers the event if Weir would store it. */
export type ConflictDetector = (event: CloudEvent) => Conflict | undefined;

/**
 * Creates a detector that remembers at least the last `capacity` events, and at most twice as many. It calls `onForget`
 * whenever it drops older ones.
 */
export function createConflictDetector(onForget: () => void, capacity = 500_000): ConflictDetector {
  let [recent, older, count] = [new Map<string, number>(), new Map<string, number>(), 0];
  return (event) => {
    const names = namesOf(event);
    const content = contentHash(event);
    for (const [conflict, name] of names) {
      const first = recent.get(name) ?? older.get(name);
      if (first !== undefined) return first === content ? undefined : conflict;
    }
    if (count >= capacity) {
      if (older.size > 0) onForget();
      [recent, older, count] = [new Map(), recent, 0];
    }
    for (const [, name] of names) recent.set(name, content);
    count += 1;
    return undefined;
  };
}

/** Hashes of what identifies an event, in the order in which Weir looks them up. */
function namesOf(event: CloudEvent): readonly (readonly [Conflict, string])[] {
  const name = (conflict: Conflict, ...parts: readonly unknown[]): readonly [Conflict, string] => [
    conflict,
    hash("sha256", JSON.stringify([conflict, event.source, ...parts]), "buffer").toString("latin1", 0, 16),
  ];
  const identity = name("identity", event.id, instantOf(event));
  const key = attributeOf(event, "weiridempotencykey");
  return key ? [identity, name("key", attributeOf(event, "tenant"), key)] : [identity];
}

/** Weir compares times as instants, to the microsecond. */
function instantOf(event: CloudEvent): string {
  const time = attributeOf(event, "time") ?? "";
  const [fraction = ""] = /\.\d+/.exec(time) ?? [];
  const seconds = Date.parse(time.replace(fraction, ""));
  return Number.isNaN(seconds) ? time : `${String(seconds)}.${fraction.slice(1, 7).padEnd(6, "0")}`;
}

// As in lib/core/store/conflict.ts, a retry may differ in its trace context, and with a key that its producer chose in much more.
const NOT_COMPARED = ["time", "traceparent", "tracestate"];
const COMPARED_WITH_KEY = ["subject", "tenant", "weiridempotencykey"];

function contentHash(event: CloudEvent): number {
  const { mediaType, payload } = comparedContentOf(event);
  const names = attributeOf(event, "weiridempotencykey")
    ? COMPARED_WITH_KEY
    : [...new Set(["datacontenttype", ...Object.keys(event.attributes)])].filter(
        (name) => !NOT_COMPARED.includes(name),
      );
  const attributes = names
    .toSorted()
    .map((name) => [name, name === "datacontenttype" ? mediaType : attributeOf(event, name)]);
  // A derived key in a file is a copy, so its event's time is compared too.
  const time = hasDerivedKey(event) ? instantOf(event) : undefined;
  return createHash("sha256")
    .update(JSON.stringify([event.type, attributes, comparedWithDerivedKey(event), time, typeof payload]))
    .update(payload ?? "")
    .digest()
    .readUIntBE(0, 6);
}
