import { type Admin, type TopicPartition } from "../ports.ts";

/** How many fetches may find nothing but control records and aborted transactions before it is given up. */
const MAX_EMPTY_FETCHES = 5;

/**
 * The timestamp (milliseconds since 1970) of the first record of a partition from an offset on: Infinity where there is none
 * below `end`, undefined where that cannot be said.
 */
export async function firstTimestamp(
  admin: Pick<Admin, "readFrom">,
  partition: TopicPartition,
  { from, end }: { readonly from: bigint; readonly end: bigint },
): Promise<number | undefined> {
  let offset = from;
  for (let fetches = 0; offset < end && fetches < MAX_EMPTY_FETCHES; fetches += 1) {
    // However small: the batch that has the record comes whole.
    const fetched = await admin.readFrom(partition, offset, 1);
    if (fetched === undefined) return undefined;
    const record = fetched.records.find((each) => each.offset >= from);
    if (record !== undefined) return record.timestamp;
    offset = fetched.next;
  }
  return offset < end ? undefined : Infinity;
}
