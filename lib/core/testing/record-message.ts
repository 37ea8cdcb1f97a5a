import { type RecordHeader } from "../cloudevents/kafka-binary.ts";
import { encodeUtf8 } from "../encoding/utf8.ts";

/** An outgoing record. String header values are written as UTF-8. */
interface WrittenRecord {
  readonly headers: readonly (readonly [name: string, value: Uint8Array | string | null])[];
}

/** Converts an outgoing record to the form in which a consumer would receive it. */
export function asReceived<R extends WrittenRecord>(
  record: R,
): Omit<R, "headers"> & { readonly headers: readonly RecordHeader[] } {
  const headers = record.headers.map(([name, value]): RecordHeader => [
    name,
    typeof value === "string" ? encodeUtf8(value) : value,
  ]);
  return { ...record, headers };
}
