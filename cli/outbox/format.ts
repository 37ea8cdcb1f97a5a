import {
  type AbandonedDatabase,
  type Outbox,
  type OutboxEntry,
  OutboxEntryState,
  RelayState,
} from "../../sdk/admin.ts";
import { excerpt, fields, formatPosition, nameOf, table, time } from "../command/layout.ts";
import { withoutControls } from "../output/control-characters.ts";
import { textOf } from "../output/payload.ts";
import { formatCount, plural } from "../output/progress.ts";

/** Formats outboxes as a table, followed by their watched tables and abandoned databases. */
export function describeOutboxes(outboxes: readonly Outbox[]): string {
  const rows = outboxes.map(
    ({ name, relayState, relays, pending, poisoned, oldestPendingTime, lastError }) => [
      name,
      nameOf(RelayState, relayState),
      ...[relays.length, pending, poisoned].map((count) =>
        relayState === RelayState.UNAVAILABLE ? "-" : formatCount(Number(count)),
      ),
      time(oldestPendingTime),
      excerpt(lastError),
    ],
  );
  const backlogs = table(
    ["OUTBOX ", "RELAY ", "WORKERS", "PENDING", "POISONED", "OLDEST PENDING ", "ERROR "],
    rows,
    "No outboxes. Name them in the server's WEIR_OUTBOXES.",
  );
  const watches = outboxes.flatMap(({ name, watchedTables }) =>
    watchedTables.map((watch) => {
      const { columns, exceptColumns, changesOnly } = watch;
      const all = exceptColumns.length > 0 ? `all except ${exceptColumns.join(",")}` : "all";
      const published = `${columns.join(",") || all}${changesOnly ? " (changes only)" : ""}`;
      return [name, watch.table, watch.source, watch.typePrefix, published, watch.keyColumn, watch.problem];
    }),
  );
  const titles = [
    "OUTBOX ",
    "WATCHED TABLE ",
    "SOURCE ",
    "TYPE PREFIX ",
    "COLUMNS ",
    "KEY COLUMN ",
    "PROBLEM ",
  ];
  const abandoned = outboxes.flatMap(({ name, abandonedDatabases }) =>
    abandonedDatabases.map(({ address, lastRelayTime }) => [name, address, time(lastRelayTime)]),
  );
  const tables = [backlogs];
  if (watches.length > 0) tables.push(table(titles, watches, ""));
  if (abandoned.length > 0)
    tables.push(table(["OUTBOX ", "ABANDONED DATABASE ", "LAST RELAYED "], abandoned, ""));
  return tables.join("\n");
}

/** Says which databases were forgotten. */
export function describeForgotten(databases: readonly AbandonedDatabase[]): string {
  const lines = databases.map(
    ({ address, lastRelayTime }) =>
      `Forgot ${withoutControls(address)}, which was last relayed at ${time(lastRelayTime)}.\n`,
  );
  return `${lines.join("")}Entries that are waiting there stay unpublished.\n`;
}

/** Formats entries as a table. */
export function describeEntries(entries: readonly OutboxEntry[], ifEmpty: string): string {
  const rows = entries.map(({ name, recordTime, type, event, failures, lastError }) => [
    name,
    time(recordTime),
    type,
    event,
    String(failures),
    excerpt(lastError),
  ]);
  return table(["ENTRY ", "RECORDED ", "TYPE ", "EVENT ", "FAILURES", "ERROR "], rows, ifEmpty);
}

/** Formats an entry's fields, then its event's attributes and payload. */
export function describeEntry(entry: OutboxEntry): string {
  const { position, recordedEvent } = entry;
  const summary = fields([
    ["Entry", entry.name],
    ["State", nameOf(OutboxEntryState, entry.state)],
    ["Event", entry.event],
    ["Recorded", time(entry.recordTime)],
    ["Failures", String(entry.failures)],
    ["Error", entry.lastError],
    ["Next attempt", time(entry.nextAttemptTime)],
    ["Poisoned", time(entry.poisonTime)],
    ["Published", time(entry.publishTime)],
    ["Position", position && formatPosition(position)],
  ]);
  const attributes = Object.entries(recordedEvent?.attributes ?? {}).map(
    ([name, value]) => `${name}: ${value}`,
  );
  return `${summary}${["", ...attributes, "", ...describeData(entry)].map(withoutControls).join("\n")}\n`;
}

function describeData({ dataSize, recordedEvent }: OutboxEntry): string[] {
  if (dataSize === undefined) return ["(no data)"];
  const size = plural(dataSize, "byte");
  if (recordedEvent?.data === undefined)
    return [`(${size}, not shown: too large, or the token lacks events.read)`];
  const { data } = recordedEvent;
  return textOf(data)?.split("\n") ?? [`(${size}, in base64)`, data.toBase64()];
}
