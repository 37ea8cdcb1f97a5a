import { type KafkaHeader } from "../cloudevents/kafka-binary.ts";
import { encodeUtf8 } from "../encoding/utf8.ts";

/** What was written of a record: text stands for its UTF-8. */
interface WrittenRecord {
  readonly headers: readonly (readonly [name: string, value: Uint8Array | string | null])[];
}

/** For the tests: a record as it is read from the log that it was written to. */
export function onLog<R extends WrittenRecord>(
  record: R,
): Omit<R, "headers"> & { readonly headers: readonly KafkaHeader[] } {
  const headers = record.headers.map(([name, value]): KafkaHeader => [
    name,
    typeof value === "string" ? encodeUtf8(value) : value,
  ]);
  return { ...record, headers };
}
