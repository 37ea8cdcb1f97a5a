import { type CloudEvent, type StoredEvent } from "#core/event.ts";

/** The payload limit for one statement, unless a single event is larger. It limits memory on both sides. */
const STATEMENT_BYTES = 4 * 1024 * 1024;

/** Splits events into chunks that each fit in one statement. */
export function chunkBySize(events: readonly StoredEvent[]): Generator<readonly StoredEvent[]> {
  return chunkBy(events, ({ event }) => event.data?.bytes.byteLength ?? 0);
}

/** Like {@link chunkBySize}, for anything that stands for a payload of `sizeOf` bytes. */
export function* chunkBy<T>(items: readonly T[], sizeOf: (item: T) => number): Generator<readonly T[]> {
  let [start, bytes] = [0, 0];
  for (const [index, item] of items.entries()) {
    const size = sizeOf(item);
    if (index > start && bytes + size > STATEMENT_BYTES) {
      yield items.slice(start, index);
      [start, bytes] = [index, 0];
    }
    bytes += size;
  }
  if (start < items.length) yield items.slice(start);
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
