import { type CloudEvent, type StoredEvent } from "#core/event.ts";

/** The payload limit for one statement, unless a single event is larger. It limits memory on both sides. */
const STATEMENT_BYTES = 4 * 1024 * 1024;

/** Splits events into chunks that each fit in one statement. */
export function* chunkBySize(events: readonly StoredEvent[]): Generator<readonly StoredEvent[]> {
  let [start, bytes] = [0, 0];
  for (const [index, { event }] of events.entries()) {
    const size = event.data?.bytes.byteLength ?? 0;
    if (index > start && bytes + size > STATEMENT_BYTES) {
      yield events.slice(start, index);
      [start, bytes] = [index, 0];
    }
    bytes += size;
  }
  if (start < events.length) yield events.slice(start);
}

/** The extension attributes as a JSON object. */
export function extensionsJson({ extensions }: Pick<CloudEvent, "extensions">): string {
  let members = "";
  for (const [name, value] of extensions)
    members += `${members === "" ? "" : ","}${JSON.stringify(name)}:${JSON.stringify(value)}`;
  return `{${members}}`;
}

/** Converts milliseconds to microseconds. */
export function millisToMicros(millis: number): bigint {
  return BigInt(millis) * 1_000n;
}
