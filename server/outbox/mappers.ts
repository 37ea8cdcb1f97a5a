import { type MessageInitShape } from "@bufbuild/protobuf";
import { formatEventName } from "#core/event-name.ts";
import { formatEntryName, formatOutboxName } from "#core/outbox/name.ts";
import {
  type OutboxEntrySchema,
  OutboxEntryState,
  type OutboxSchema,
  RelayState,
} from "#gen/weir/admin/v1/outbox_pb.ts";
import { OutboxError } from "#postgres/outbox/database.ts";
import { type OutboxEntry } from "#postgres/outbox/entries.ts";
import { type WatchedTable } from "#postgres/outbox/watches.ts";
import { fromMicros } from "../rpc/mappers.ts";
import { type OutboxCheck } from "./outboxes.ts";

const STATE_TIME_FIELDS = {
  PENDING: "nextAttemptTime",
  PUBLISHED: "publishTime",
  POISONED: "poisonTime",
} as const;

/** Converts the check of an outbox to its message. */
export function toOutboxMessage(
  id: string,
  check: OutboxCheck,
  watchedTables: WatchedTable[] = [],
): MessageInitShape<typeof OutboxSchema> {
  const name = formatOutboxName(id);
  if (check instanceof OutboxError)
    return { name, relayState: RelayState.UNAVAILABLE, lastError: check.message };
  const { pending, poisoned, oldestPendingTime, lastRelayTime, relays } = check;
  const isRunning = relays.some(({ error }) => error === null);
  return {
    name,
    pending,
    poisoned,
    watchedTables,
    ...(oldestPendingTime !== undefined && { oldestPendingTime: fromMicros(oldestPendingTime) }),
    relayState: isRunning ? RelayState.RUNNING : relays.length > 0 ? RelayState.FAILING : RelayState.STOPPED,
    lastError: isRunning ? "" : (relays[0]?.error ?? ""),
    relays: relays.map(({ worker }) => worker),
    ...(lastRelayTime !== undefined && { lastRelayTime: fromMicros(lastRelayTime) }),
  };
}

/** Converts an entry to its message, without the recorded event. */
export function toEntryMessage(
  entry: OutboxEntry,
): Omit<MessageInitShape<typeof OutboxEntrySchema>, "$typeName"> {
  const { state, stateTime, dataSize, position } = entry;
  return {
    name: formatEntryName(entry),
    event: formatEventName(entry.source, entry.id),
    state: OutboxEntryState[state],
    failures: entry.failures,
    lastError: entry.lastError ?? "",
    type: entry.type,
    subject: entry.subject ?? "",
    ...(dataSize !== null && { dataSize: BigInt(dataSize) }),
    recordTime: fromMicros(entry.recordTime),
    ...(stateTime !== null && { [STATE_TIME_FIELDS[state]]: fromMicros(stateTime) }),
    ...(position && { position }),
  };
}
