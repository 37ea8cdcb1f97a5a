import { type Admin, type TopicPartition } from "./log.ts";

/** Give up after this many fetches that contain no records. */
const MAX_EMPTY_FETCHES = 5;

/**
 * Returns the timestamp (milliseconds since 1970) of the first record at or after `from`. Returns Infinity if there is
 * none before `end`, and undefined if it cannot be determined.
 */
export async function firstTimestamp(
  admin: Pick<Admin, "readFrom">,
  partition: TopicPartition,
  { from, end }: { readonly from: bigint; readonly end: bigint },
): Promise<number | undefined> {
  let offset = from;
  for (let fetches = 0; offset < end && fetches < MAX_EMPTY_FETCHES; fetches += 1) {
    // Even with a 1-byte limit, a fetch returns at least one batch.
    const fetched = await admin.readFrom(partition, offset, 1);
    if (fetched === undefined) return undefined;
    const record = fetched.records.find((each) => each.offset >= from);
    if (record !== undefined) return record.timestamp;
    offset = fetched.next;
  }
  return offset < end ? undefined : Infinity;
}
