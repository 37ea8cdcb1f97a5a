import { type MessageInitShape } from "@bufbuild/protobuf";
import { formatEntryName } from "#core/outbox/name.ts";
import { type Station_RecordedSchema } from "#gen/weir/v1/search_pb.ts";
import { type OutboxEntry } from "#postgres/outbox/entries.ts";
import { type OutboxSearch } from "../outbox/outboxes.ts";
import { fromMicros } from "../rpc/mappers.ts";
import { type Station } from "./stations.ts";

/** Describes an outbox entry for a caller who may not be an operator. */
export function toRecorded(entry: OutboxEntry): MessageInitShape<typeof Station_RecordedSchema> {
  const { state, failures, lastError } = entry;
  return { entry: formatEntryName(entry), state, failures, lastError: lastError ?? "" };
}

/** The stations with which the journey of a recorded event starts. */
export function recordedStations(entries: readonly OutboxEntry[]): Station[] {
  return entries.map((entry) => ({
    time: fromMicros(entry.recordTime),
    ...(entry.position && { position: entry.position }),
    station: { case: "recorded", value: toRecorded(entry) },
  }));
}

/** Explains the missing first station of an event that came from an outbox which could not be searched. */
export function unsearchedOutboxes({ unavailable }: OutboxSearch, stations: readonly Station[]): string[] {
  return unavailable
    .filter((name) =>
      stations.some(({ station }) => station?.case === "accepted" && station.value.principal === name),
    )
    .map((name) => `When the event was recorded is unknown: ${name} is unavailable.`);
}
