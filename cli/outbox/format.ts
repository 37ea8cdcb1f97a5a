import { isUtf8 } from "node:buffer";

import { type Outbox, type OutboxEntry, OutboxEntryState, RelayState } from "../../sdk/admin.ts";
import { toDate } from "../command/time.ts";
import { withoutControls } from "../output/control-characters.ts";
import { formatCount } from "../output/progress.ts";
import { toTable } from "../output/table.ts";

/** Lays out outboxes as a table, followed by their errors. */
export function describeOutboxes(outboxes: readonly Outbox[]): string[] {
  if (outboxes.length === 0) return ["There are no outboxes. Name them in the server's WEIR_OUTBOXES."];
  const rows = outboxes.map(({ name, relayState, relays, pending, poisoned, oldestPendingTime }) => [
    name,
    nameOf(RelayState, relayState),
    ...[relays.length, pending, poisoned].map((count) =>
      relayState === RelayState.UNAVAILABLE ? "-" : formatCount(Number(count)),
    ),
    formatTime(oldestPendingTime),
  ]);
  const errors = outboxes.flatMap(({ name, lastError }) =>
    lastError === "" ? [] : [`${name}: ${lastError}`],
  );
  const table = toTable(["outbox ", "relay ", "workers", "pending", "poisoned", "oldest pending "], rows);
  return [...table, ...(errors.length > 0 ? ["", ...errors] : [])].map(withoutControls);
}

/** Lays out entries as a table. */
export function describeEntries(entries: readonly OutboxEntry[]): readonly string[] {
  const rows = entries.map(({ name, recordTime, type, event, failures, lastError }) =>
    [name, formatTime(recordTime), type, event, String(failures), lastError].map(withoutControls),
  );
  return toTable(["entry ", "recorded ", "type ", "event ", "failures", "last error "], rows);
}

/** Lists an entry's fields, then its event's attributes and payload. */
export function describeEntry(entry: OutboxEntry): string[] {
  const { position, recordedEvent } = entry;
  const fields: [name: string, value: string][] = [
    ["state", nameOf(OutboxEntryState, entry.state)],
    ["event", entry.event],
    ["recorded", formatTime(entry.recordTime)],
    ["failures", String(entry.failures)],
    ["last error", entry.lastError],
    ["next attempt", formatTime(entry.nextAttemptTime)],
    ["poisoned", formatTime(entry.poisonTime)],
    ["published", formatTime(entry.publishTime)],
    [
      "position",
      position ? `${position.topic} partition ${position.partition} offset ${position.offset}` : "",
    ],
  ];
  const attributes = Object.entries(recordedEvent?.attributes ?? {});
  return [
    entry.name,
    ...fields.filter(([, value]) => value !== "").map(([name, value]) => `  ${name.padEnd(14)}${value}`),
    "",
    ...attributes.map(([name, value]) => `${name}: ${value}`),
    "",
    ...describeData(entry),
  ].map(withoutControls);
}

function describeData({ dataSize, recordedEvent }: OutboxEntry): string[] {
  if (dataSize === undefined) return ["(no data)"];
  const size = `${formatCount(Number(dataSize))} bytes`;
  if (recordedEvent?.data === undefined)
    return [`(${size}, not shown: too large, or the token lacks events.read)`];
  const data = Buffer.from(recordedEvent.data);
  return isUtf8(data) ? data.toString().split("\n") : [`(${size}, in base64)`, data.toString("base64")];
}

function nameOf(values: Readonly<Record<string, number>>, value: number): string {
  return (
    Object.keys(values)
      .find((name) => values[name] === value)
      ?.toLowerCase() ?? "unknown"
  );
}

function formatTime(time: OutboxEntry["recordTime"]): string {
  return time === undefined ? "" : toDate(time).toISOString();
}
