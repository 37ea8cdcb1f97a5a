import { type MessageInitShape } from "@bufbuild/protobuf";
import { formatEventName } from "#core/event-name.ts";
import { formatEntryName, formatOutboxName } from "#core/outbox/name.ts";
import {
  type AbandonedDatabaseSchema,
  type OutboxEntrySchema,
  OutboxEntryState,
  type OutboxSchema,
  RelayState,
} from "#gen/weir/admin/v1/outbox_pb.ts";
import { OutboxError } from "#postgres/outbox/database.ts";
import { type OutboxEntry } from "#postgres/outbox/entries.ts";
import { type RelayedDatabase } from "#postgres/outbox/relayed.ts";
import { type WatchedTable } from "#postgres/outbox/watches.ts";
import { fromMicros } from "../rpc/mappers.ts";
import { type OutboxCheck } from "./outboxes.ts";

/** The fields of an outbox's message. */
export type OutboxMessage = Omit<MessageInitShape<typeof OutboxSchema>, "$typeName">;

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
): OutboxMessage {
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

/** Returns the message of an outbox that has left WEIR_OUTBOXES. `databases` is not empty, and has the newest first. */
export function toUnlistedMessage(id: string, databases: readonly RelayedDatabase[]): OutboxMessage {
  return {
    name: formatOutboxName(id),
    relayState: RelayState.UNAVAILABLE,
    lastError: "It is no longer in WEIR_OUTBOXES.",
    lastRelayTime: fromMicros(databases[0]!.relayedAt),
    abandonedDatabases: databases.map(toAbandonedMessage),
  };
}

/** Converts a database that used to be relayed to its message. */
export function toAbandonedMessage({
  address,
  relayedAt,
}: RelayedDatabase): MessageInitShape<typeof AbandonedDatabaseSchema> {
  return { address, lastRelayTime: fromMicros(relayedAt) };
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
