import { styleText } from "node:util";

import { type GetEventJourneyResponse, type InFlight, type Station } from "../../sdk/index.ts";
import { formatPosition } from "../command/layout.ts";
import { formatTimestamp, toDate } from "../command/time.ts";
import { escapeControls, withoutControls } from "../output/control-characters.ts";
import { formatCount, plural } from "../output/progress.ts";
import { deliveryAsJson, describeDelivery, describeState, unsuccessfulAsJson } from "./deliveries.ts";

/** Formats a journey as text, with one line per station. */
export function describeJourney(journey: GetEventJourneyResponse): string {
  const { stations, inFlight, otherTimes, truncated, unknown, retention } = journey;
  const lines = [
    ...stations.map(stationLine),
    ...inFlight.map(inFlightLine),
    ...(retention === undefined ? [] : [withoutControls(retention)]),
    ...(truncated ? ["The journey is truncated: not all steps are shown."] : []),
    ...unknown.map((sentence) => `Unknown: ${sentence}`),
    ...otherTimes.map(
      (time) => `Another event with this name has the time ${formatTimestamp(time)}. Use --time to see it.`,
    ),
  ];
  return lines.map((line) => `${line}\n`).join("");
}

/** Formats a journey as JSON lines. */
export function journeyAsJson(journey: GetEventJourneyResponse): string {
  const { stations, inFlight, otherTimes, truncated, unknown, retention } = journey;
  const objects = [
    ...stations.map(({ time, position, station }) => ({
      ...(time && { time: toDate(time).toISOString() }),
      position,
      ...(station.case !== undefined && { [station.case]: stationAsJson(station) }),
    })),
    ...inFlight.map((each) => ({ inFlight: each })),
    ...(retention === undefined ? [] : [{ retention }]),
    ...(truncated ? [{ truncated }] : []),
    ...unknown.map((sentence) => ({ unknown: sentence })),
    ...otherTimes.map((time) => ({ otherTime: formatTimestamp(time) })),
  ];
  return objects.map((object) => `${escapeControls(JSON.stringify(object, jsonValue))}\n`).join("");
}

/** Omits protobuf internals such as `$typeName`, and writes bigints as strings. */
function jsonValue(name: string, value: unknown): unknown {
  if (name.startsWith("$")) return undefined;
  return typeof value === "bigint" ? String(value) : value;
}

function stationLine({ time, position, station }: Station): string {
  const when = styleText("dim", time === undefined ? "time unknown".padEnd(24) : toDate(time).toISOString());
  const location = position === undefined ? "" : ` ${styleText("dim", formatPosition(position))}`;
  return `${when}  ${describeStation(station)}${location}`;
}

function describeStation(station: Station["station"]): string {
  switch (station.case) {
    case "recorded":
      return describeRecorded(station.value);
    case "accepted":
      return `accepted${by(station.value.principal)}`;
    case "stored":
      return styleText("green", "stored");
    case "duplicate":
      return describeDuplicate(station.value);
    case "deadLettered": {
      const { reason, detail, attempt, deadLetter } = station.value;
      const again = attempt === 0 ? "" : ` after replay ${attempt}`;
      return `${styleText("red", `dead-lettered${again}`)}: ${reason}, ${withoutControls(detail)} (${deadLetter})`;
    }
    case "replayed": {
      const { principal, cause } = station.value;
      return `replayed${by(principal)}${cause === "" ? "" : ` in ${cause}`}`;
    }
    case "dismissed":
      return `dead letter dismissed${by(station.value.principal)}`;
    case "erased":
      return styleText("yellow", `erased${by(station.value.principal)}`);
    case "skipped":
      return styleText("yellow", `skipped: ${station.value.kind}`);
    case "expired":
      return station.value.held ? "stored, then expired; kept for its deliveries" : "stored, then expired";
    case "fannedOut":
      return `fanned out to ${plural(station.value.deliveryCount, "subscription")}`;
    case "delivery":
      return describeDelivery(station.value);
    case "unsuccessfulDelivery":
      return `${withoutControls(station.value.subscription)}: ${describeState(station.value)}`;
    case undefined:
      return "unknown step (upgrade weir to see it)";
  }
}

function describeDuplicate({
  differs,
  firstEvent,
  firstTime,
}: Extract<Station["station"], { case: "duplicate" }>["value"]): string {
  const first =
    firstTime &&
    `; its idempotency key belongs to ${withoutControls(firstEvent)} --time ${formatTimestamp(firstTime)}`;
  if (differs) return `${styleText("yellow", "duplicate with different content: not stored")}${first ?? ""}`;
  return first === undefined ? "identical duplicate" : `duplicate${first}`;
}

function stationAsJson(station: Station["station"]): object | undefined {
  if (station.case === "delivery") return deliveryAsJson(station.value);
  if (station.case === "unsuccessfulDelivery") return unsuccessfulAsJson(station.value);
  if (station.case !== "duplicate") return station.value;
  const { differs, firstEvent, firstTime } = station.value;
  return { differs, ...(firstTime && { firstEvent, firstTime: formatTimestamp(firstTime) }) };
}

function describeRecorded({
  entry,
  state,
  failures,
  lastError,
}: Extract<Station["station"], { case: "recorded" }>["value"]): string {
  const recorded = `recorded as ${entry}`;
  if (state === "PUBLISHED") return recorded;
  const why = failures === 0 ? "" : ` after ${plural(failures, "failure")}: ${withoutControls(lastError)}`;
  return `${recorded}, ${styleText(state === "POISONED" ? "red" : "cyan", state.toLowerCase())}${why}`;
}

function inFlightLine({ position, highWater, logEnd }: InFlight): string {
  const location = position === undefined ? "" : ` ${formatPosition(position)}`;
  const before =
    position === undefined || highWater === undefined
      ? ""
      : `; ${formatCount(Number(position.offset - highWater))} ahead of it`;
  const lag =
    logEnd === undefined || highWater === undefined
      ? ""
      : `, ${formatCount(Number(logEnd - highWater))} unconsumed in its partition`;
  return styleText("cyan", `in flight${location}${before}${lag}`);
}

function by(principal: string): string {
  return principal === "" ? "" : ` by ${withoutControls(principal)}`;
}
