import { type MessageInitShape } from "@bufbuild/protobuf";
import pg from "pg";

import { type LogPosition } from "#gen/weir/v1/event_pb.ts";
import {
  type GetEventJourneyRequestSchema,
  type GetEventJourneyResponse,
  type Station,
} from "#gen/weir/v1/search_pb.ts";
import { type RecordHeader } from "#event-log/log.ts";

import { brokerConnection, openBroker } from "../kafka/broker.ts";
import { openHarness } from "../event-log/postgres-harness.ts";
import { type Weir } from "../weir.ts";
import { type Clients } from "./clients.ts";

/** Formats a station as one line: its kind, its position and its distinguishing details. */
export function lineOf({ position, station }: Station): string {
  const where = position === undefined ? "?" : positionOf(position);
  switch (station.case) {
    case "recorded":
      return `recorded ${where} ${station.value.state}`;
    case "accepted":
      return `accepted ${where} from ${station.value.principal}`;
    case "stored":
      return `stored ${where}`;
    case "duplicate":
      return `${station.value.differs ? "conflict" : "duplicate"} ${where}`;
    case "deadLettered":
      return `dead-lettered ${where} attempt ${station.value.attempt}`;
    case "replayed": {
      const { attempt, principal, cause } = station.value;
      return `replayed ${where} attempt ${attempt} by ${principal} in ${cause.split("/")[0]}`;
    }
    case "dismissed":
      return `dismissed ${where} by ${station.value.principal}`;
    case "erased":
      return `erased by ${station.value.principal}`;
    case "skipped":
      return `skipped ${where} ${station.value.kind}`;
    case "expired":
      return `expired ${where}`;
    case "unsuccessfulDelivery":
      return `unsuccessful for ${station.value.subscription}`;
    case "fannedOut":
      return `fanned out to ${station.value.deliveryCount}`;
    case "delivery":
      return `delivery ${station.value.name}`;
    case undefined:
      return `nothing ${where}`;
  }
}

/** Formats a position as "partition/offset". */
export function positionOf({ partition, offset }: Pick<LogPosition, "partition" | "offset">): string {
  return `${partition}/${offset}`;
}

/** Fetches a journey and adds its stations as lines. */
export async function journeyOf(
  { search }: Pick<Clients, "search">,
  request: MessageInitShape<typeof GetEventJourneyRequestSchema>,
): Promise<GetEventJourneyResponse & { readonly lines: readonly string[] }> {
  const journey = await search.getEventJourney(request);
  return { ...journey, lines: journey.stations.map(lineOf) };
}

/** CloudEvents headers for a record written directly to the topic. */
export const headersOf = (attributes: Record<string, string>): RecordHeader[] =>
  Object.entries({ specversion: "1.0", ...attributes }).map(([name, value]) => [
    `ce_${name}`,
    Buffer.from(value),
  ]);

/** Runs `work` while the checkpoints are locked, so that the workers cannot store anything. */
export async function whileBlocked<T>(databaseUrl: string, work: () => Promise<T>): Promise<T> {
  const blocker = new pg.Client({ connectionString: databaseUrl });
  await blocker.connect();
  try {
    await blocker.query("begin; lock table consumer.checkpoint in exclusive mode");
    return await work();
  } finally {
    await blocker.end();
  }
}

/** Deletes a partition's records before an offset, as the log's retention would. */
export async function deleteRecords(
  weir: Weir,
  topic: string,
  partition: number,
  before: bigint,
): Promise<void> {
  await using log =
    weir.eventLog === "kafka"
      ? await openBroker(brokerConnection(weir.brokers))
      : openHarness(weir.databaseUrl);
  await log.deleteRecords(topic, partition, before);
}
