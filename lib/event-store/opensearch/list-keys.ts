import { type KeyRange, type ListedKey } from "#core/store/writer.ts";

import { between, toLong } from "./filter/query.ts";
import { groupByTime } from "./index-ranges.ts";
import { MAX_HITS } from "./search/hits.ts";
import { openView, type Reader, search } from "./search/view.ts";

interface Hit {
  readonly fields: Readonly<
    Record<"time" | "stored_at" | "source" | "id", [string]> & { data_size: [number] }
  >;
}

/** With a format, a long is returned as text, with all its digits. */
const FIELDS = [
  { field: "time", format: "0" },
  { field: "stored_at", format: "0" },
  "source",
  "id",
  "data_size",
];

/** Implements `EventWriter.listKeys`. */
export async function listKeys(
  reader: Reader,
  { after, before }: KeyRange,
  limit: number,
): Promise<readonly ListedKey[]> {
  const bounds = { from: after.occurredAt, ...(before !== undefined && { before }) };
  const view = await openView(reader, bounds);
  const keys: ListedKey[] = [];
  for (const indices of groupByTime(view.indices)) {
    for (let isFull = true; isFull && keys.length < limit;) {
      const [size, last] = [Math.min(limit - keys.length, MAX_HITS), keys.at(-1) ?? after];
      const result = await search<Hit>(
        { ...view, indices },
        {
          query: between("time", { ...bounds, from: last.occurredAt }),
          size,
          sort: ["time", "source", "id"],
          search_after: [toLong(last.occurredAt), last.source, last.eventId],
          stored_fields: "_none_",
          docvalue_fields: FIELDS,
        },
      );
      const hits = result.hits?.hits ?? [];
      isFull = hits.length === size;
      for (const { fields } of hits) {
        keys.push({
          occurredAt: BigInt(fields.time[0]),
          source: fields.source[0],
          eventId: fields.id[0],
          storedAt: BigInt(fields.stored_at[0]),
          dataSize: fields.data_size[0],
        });
      }
    }
  }
  return keys;
}
