import { createHash, hash } from "node:crypto";

import { attributeOf, type CloudEvent, dataOf } from "../../sdk/index.ts";

/** Remembers an event, and returns whether an earlier one has the same source, id and time but other content. */
export type ConflictDetector = (event: CloudEvent) => boolean;

/**
 * Creates a detector that remembers at least the last `capacity` events, and at most twice as many. It calls `onForget`
 * whenever it drops older ones.
 */
export function createConflictDetector(onForget: () => void, capacity = 500_000): ConflictDetector {
  let [recent, older] = [new Map<string, number>(), new Map<string, number>()];
  return (event) => {
    const identity = JSON.stringify([event.source, event.id, instantOf(event)]);
    const key = hash("sha256", identity, "buffer").toString("latin1", 0, 16);
    const content = contentHash(event);
    const first = recent.get(key) ?? older.get(key);
    if (first !== undefined) return first !== content;
    if (recent.size >= capacity) {
      if (older.size > 0) onForget();
      [recent, older] = [new Map(), recent];
    }
    recent.set(key, content);
    return false;
  };
}

/** Weir compares times as instants, to the microsecond. */
function instantOf(event: CloudEvent): string {
  const time = attributeOf(event, "time") ?? "";
  const [fraction = ""] = /\.\d+/.exec(time) ?? [];
  const seconds = Date.parse(time.replace(fraction, ""));
  return Number.isNaN(seconds) ? time : `${String(seconds)}.${fraction.slice(1, 7).padEnd(6, "0")}`;
}

// As in core/store/conflict.ts, a retry may differ in its trace context, and with an idempotency key in much more.
const NOT_COMPARED = ["time", "traceparent", "tracestate"];
const COMPARED_WITH_KEY = ["subject", "tenant", "weiridempotencykey"];

function contentHash(event: CloudEvent): number {
  const names = attributeOf(event, "weiridempotencykey")
    ? COMPARED_WITH_KEY
    : Object.keys(event.attributes).filter((name) => !NOT_COMPARED.includes(name));
  const attributes = names.toSorted().map((name) => [name, attributeOf(event, name)]);
  return createHash("sha256")
    .update(JSON.stringify([event.type, attributes]))
    .update(dataOf(event) ?? "")
    .digest()
    .readUIntBE(0, 6);
}
