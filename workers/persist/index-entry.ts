import { readAttributes } from "#core/dead-letters/attributes.ts";
import { type DeadLetterReason } from "#core/dead-letters/dead-letter.ts";
import { replayedFrom } from "#core/dead-letters/replay.ts";
import { tenantOf } from "#core/tenants/tenant.ts";
import { type DeadLetterReceipt } from "#event-log/dead-letters/writer.ts";
import { type ReceivedRecord } from "#event-log/log.ts";
import { decodeRecord, principalOf } from "#event-log/record.ts";
import { type DeadLetteredRecord } from "#postgres/dead-letters/insert.ts";

/** A record that cannot be stored, and why. */
export interface Rejected {
  readonly record: ReceivedRecord;
  readonly reason: DeadLetterReason;
  readonly detail: string;
}

/** Describes a dead letter that was written, for the dead-letter index. */
export function toIndexEntry(
  { record, reason, detail }: Rejected,
  letter: DeadLetterReceipt,
): DeadLetteredRecord {
  const { topic, partition, offset, timestamp, value } = record;
  const decoded = reason === "CONFLICT" || reason === "UNPERSISTABLE" ? decodeRecord(record) : undefined;
  return {
    position: { topic, partition, offset },
    reason,
    detail,
    time: letter.time,
    recordTime: timestamp,
    attempt: letter.attempt,
    value,
    attributes: readAttributes(record),
    replayOf: replayedFrom(record.headers),
    principal: principalOf(record),
    tenant: decoded?.ok ? tenantOf(decoded.value.event) : undefined,
    letter: letter.position,
  };
}
