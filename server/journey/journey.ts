import { type MessageInitShape } from "@bufbuild/protobuf";
import { type HandlerContext } from "@connectrpc/connect";
import { formatEventName, parseEventName } from "#core/event-name.ts";
import { type LogPosition, type StoredEvent } from "#core/event.ts";
import { type Violation } from "#core/reason.ts";
import { type Event } from "#gen/weir/v1/event_pb.ts";
import {
  type GetEventJourneyRequest,
  type GetEventJourneyResponseSchema,
  type InFlightSchema,
} from "#gen/weir/v1/search_pb.ts";
import { occurredAt } from "#postgres/persist/event-values.ts";
import { isKeptOf, MOST, skipAt } from "#postgres/journey/facts.ts";
import { type ConsumedPartition, readConsumedPartitions } from "#postgres/accounting/log-audit.ts";
import { type Database } from "#postgres/db/pool.ts";
import { throwIfInvalid } from "../rpc/errors.ts";
import { abortErrorOf } from "../http/deadlines.ts";
import { createSemaphore } from "../semaphore.ts";
import { fromMicros, toEventMessage, toMicros, viewOf } from "../rpc/mappers.ts";
import {
  collectFacts,
  type Facts,
  factsOf,
  keyOf,
  otherTimes,
  placeKey,
  placeText,
  type Sought,
} from "./facts.ts";
import { type LogAnswer, type LogLook, type LogOptions, lookAtLog } from "./log-lookup.ts";
import { notFound } from "./not-found.ts";
import { type Acceptance, type Skipped, stationsOf } from "./stations.ts";
import { type InReadTurn } from "../search/reads.ts";

/** Dependencies of GetEventJourney. */
export interface JourneyOptions extends Omit<LogOptions, "turns"> {
  readonly database: Database;
  readonly inReadTurn: InReadTurn;
  /** The consumer group that stores the events of `topic`. */
  readonly group: string;
}

type Answer = MessageInitShape<typeof GetEventJourneyResponseSchema>;

/** What the database knows about the event. */
interface StoreLook {
  readonly facts: Facts;
  /** The group's progress in each partition, read before the facts. */
  readonly passed: ReadonlyMap<number, ConsumedPartition>;
  readonly skips: readonly Skipped[];
}

/** Limits concurrent Kafka lookups across all journeys. */
const KAFKA_TURNS = { concurrency: 8, queue: 64, waitMs: 1_000 };
/** The limit on reported records that have no outcome yet. */
const MOST_OPEN = 10;

/**
 * Implements SearchService/GetEventJourney. Queries the database first, then Kafka for what the database cannot know.
 */
export function createGetEventJourney(options: JourneyOptions) {
  const log = { ...options, turns: createSemaphore(KAFKA_TURNS) };
  return async (request: GetEventJourneyRequest, { signal }: HandlerContext): Promise<Answer> => {
    const sought = readSought(request);
    const store = await options.inReadTurn({ method: "journey", signal }, () =>
      lookUp(options, sought, signal),
    );
    const look = lookAtLog(log, signal);
    try {
      const onLog = await acceptanceOnLog(look, store, sought.position);
      refuseAnother(sought, store.facts, eventOf(onLog));
      const answer = await understand(options, sought, store, onLog, look);
      if (answer !== undefined) return answer;
      throw await notFound(options, { sought, ...store, onLog, look }, signal);
    } catch (error) {
      if (signal.aborted) throw abortErrorOf(signal);
      throw error;
    }
  };
}

/** @throws ConnectError listing every violation in the request. */
function readSought({ name, time, position }: GetEventJourneyRequest): Sought {
  const identity = parseEventName(name);
  const faults: Violation[] = identity.ok ? [] : [...identity.violations];
  const invalid = (field: string, description: string): void =>
    void faults.push({ field, reason: "INVALID_REQUEST", description });
  if (identity.ok && (identity.value.source.includes("\0") || identity.value.id.includes("\0")))
    faults.push({
      field: "name",
      reason: "INVALID_NAME",
      description: "An event name cannot contain a NUL character.",
    });
  const micros = time && toMicros(time);
  if (time !== undefined && micros === undefined)
    invalid("time", "The time must be in the years 0001 to 9999, with nanos from 0 to 999,999,999.");
  if (position !== undefined) {
    const { topic, partition, offset } = position;
    if (topic === "" || topic.includes("\0"))
      invalid("position.topic", "The position must have a valid topic name.");
    if (partition < 0) invalid("position.partition", "The partition cannot be negative.");
    if (offset < 0n) invalid("position.offset", "The offset cannot be negative.");
  }
  throwIfInvalid(faults);
  if (!identity.ok) throw new Error("An invalid name should have been rejected.");
  return { ...identity.value, time: micros, position: position && toPosition(position) };
}

function toPosition({ topic, partition, offset }: LogPosition): LogPosition {
  return { topic, partition, offset };
}

async function lookUp(
  { database, group, topic }: JourneyOptions,
  sought: Sought,
  signal: AbortSignal,
): Promise<StoreLook> {
  // Read progress first, so that the later queries see an outcome for every offset below it.
  const passed = await readConsumedPartitions(database, { group, topic }, signal);
  const { position } = sought;
  const since = position?.topic === topic ? passed.get(position.partition)?.logSinceMicros : undefined;
  const facts = await collectFacts(database, group, { ...sought, since }, signal);
  const skips: Skipped[] = [];
  for (const pending of openPlaces(facts, position)) {
    if (!isPassed(passed, topic, pending)) continue;
    const skip = await skipAt(database, group, pending, signal);
    const logSince = passed.get(pending.partition)?.logSinceMicros;
    if (skip === undefined || (logSince !== undefined && skip.recordedAt < logSince)) continue;
    skips.push({ ...skip, position: pending });
  }
  return { facts, passed, skips };
}

/** Positions that hold, or may hold, a record of the event with no outcome in the database. */
function openPlaces(
  { stored, repeats, letters, replays }: Facts,
  position: LogPosition | undefined,
): readonly LogPosition[] {
  const places = new Map(position && [[placeKey(position), position]]);
  for (const [posKey, replay] of replays) places.set(posKey, replay.position);
  const open = [...places].filter(
    ([posKey]) => !stored.has(posKey) && !repeats.has(posKey) && !letters.has(posKey),
  );
  return open.slice(0, MOST_OPEN).map(([, each]) => each);
}

function isPassed(passed: StoreLook["passed"], topic: string, position: LogPosition): boolean {
  return position.topic === topic && position.offset < (passed.get(position.partition)?.highWater ?? 0n);
}

/** Reads the record at the position from Kafka, unless the database already knows when it was accepted. */
async function acceptanceOnLog(
  look: LogLook,
  { facts }: StoreLook,
  position: LogPosition | undefined,
): Promise<LogAnswer | undefined> {
  if (position === undefined) return undefined;
  const posKey = placeKey(position);
  return facts.stored.has(posKey) || facts.letters.has(posKey) ? undefined : look.recordAt(position);
}

function eventOf(onLog: LogAnswer | undefined): StoredEvent | undefined {
  return onLog?.record?.event.ok === true ? onLog.record.event.value : undefined;
}

/** @throws ConnectError if the requested position holds a different event. */
function refuseAnother(
  { source, id, time, position }: Sought,
  { stored, repeats, letters }: Facts,
  logged: StoredEvent | undefined,
): void {
  if (position === undefined) return;
  const posKey = placeKey(position);
  const [row, repeat, letter] = [stored.get(posKey), repeats.get(posKey), letters.get(posKey)];
  const there = row?.event.event ?? repeat ?? letter?.event ?? logged?.event;
  const isSame =
    there === letter?.event && letter?.event !== undefined
      ? isKeptOf(letter.event, { source, id })
      : there?.source === source && there.id === id;
  const key = row?.key ?? repeat?.key ?? letter?.key ?? (logged && occurredAt(logged));
  const refuse = (description: string): void =>
    throwIfInvalid([{ field: "position", reason: "INVALID_REQUEST", description }]);
  if (there !== undefined && !isSame)
    refuse(
      `The position holds a different event: ${formatEventName(there.source, there.id)}. If the topic has been recreated, retry without the position.`,
    );
  if (time !== undefined && key !== undefined && key !== time)
    refuse(
      `The event at this position has a different time: ${new Date(Number(key / 1_000n)).toISOString()}.`,
    );
}

/** Builds the response. Returns undefined if nothing is known about the event. */
async function understand(
  { topic }: JourneyOptions,
  sought: Sought,
  { facts, passed, skips }: StoreLook,
  onLog: LogAnswer | undefined,
  look: LogLook,
): Promise<Answer | undefined> {
  const { position } = sought;
  const logged = eventOf(onLog);
  const key = keyOf(facts, sought, logged && occurredAt(logged));
  const own = factsOf(facts, key, position);
  const accepted: Acceptance[] = [];
  if (position !== undefined && logged !== undefined && onLog?.record?.isReplay === false) {
    const { acceptTime, principal } = logged;
    accepted.push({ position, time: BigInt(acceptTime) * 1_000n, principal });
  }
  const isHere = (place: LogPosition): boolean =>
    position !== undefined && placeKey(place) === placeKey(position);
  const open = openPlaces(own, position);
  const ownSkips = skips.filter((skip) => open.some((place) => placeKey(place) === placeKey(skip.position)));
  const stations = stationsOf({ facts: own, accepted, skips: ownSkips });
  // A recorded replay proves that its record exists. A position from the caller must be confirmed by Kafka.
  const waiting = open.filter(
    (place) =>
      place.topic === topic &&
      !isPassed(passed, topic, place) &&
      (!isHere(place) || onLog?.record !== undefined || own.replays.has(placeKey(place))),
  );
  if (stations.length === 0 && waiting.length === 0) return undefined;
  const ranges = waiting.length > 0 ? await look.ranges() : undefined;
  const hasLeft = ({ partition, offset }: LogPosition): boolean =>
    offset < (ranges?.get(partition)?.start ?? 0n);
  const others = otherTimes(facts, key);
  const event = eventMessage(own, logged);
  return {
    stations,
    ...(event && { event }),
    inFlight: waiting.filter((place) => !hasLeft(place)).map((place) => toInFlight(place, passed, ranges)),
    otherTimes: others.slice(0, MOST).map(fromMicros),
    truncated: facts.truncated || others.length > MOST,
    unknown: [
      ...unknownAt(position, onLog, own),
      ...(waiting.length > 0 && ranges === undefined
        ? ["The consumer lag is unknown: Kafka did not return the log end offsets."]
        : []),
      ...waiting
        .filter(hasLeft)
        .map(
          (place) =>
            `The outcome of the record at ${placeText(place)} is unknown: Kafka deleted it before the consumer group read it.`,
        ),
      ...open
        .filter((place) => isPassed(passed, topic, place) && !skips.some((skip) => skip.position === place))
        .map(
          (place) =>
            `The outcome of the record at ${placeText(place)} is unknown: the consumer group has passed it, but the database has no trace of it. Either retention removed it or the topic was recreated.`,
        ),
    ],
  };
}

/** Explains what could not be learned from Kafka about the position. */
function unknownAt(
  position: LogPosition | undefined,
  onLog: LogAnswer | undefined,
  { replays }: Facts,
): readonly string[] {
  if (position === undefined || onLog === undefined) return [];
  const { record, why } = onLog;
  const where = placeText(position);
  if (why !== undefined)
    return [`Could not check whether the record at ${where} exists or when it was accepted: ${why}.`];
  if (record === undefined)
    return [`The accept time of the record at ${where} is unknown: Kafka no longer has it.`];
  if (!record.event.ok)
    return [
      `Could not check whether the record at ${where} is this event, because it cannot be decoded. ${record.event.violations[0].description}`,
    ];
  if (record.isReplay && !replays.has(placeKey(position)))
    return [`The record at ${where} is a replay, but who replayed it was not recorded.`];
  return [];
}

/** The event without its payload. */
function eventMessage({ stored }: Facts, logged: StoredEvent | undefined): Event | undefined {
  const [row] = stored.values();
  if (row !== undefined) return toEventMessage(row.event);
  if (logged === undefined) return undefined;
  const view = viewOf(logged);
  return toEventMessage({ ...view, event: { ...view.event, data: undefined } });
}

function toInFlight(
  position: LogPosition,
  passed: StoreLook["passed"],
  ranges: Awaited<ReturnType<LogLook["ranges"]>>,
): MessageInitShape<typeof InFlightSchema> {
  const highWater = passed.get(position.partition)?.highWater;
  const logEnd = ranges?.get(position.partition)?.end;
  return {
    position,
    ...(highWater !== undefined && { highWater }),
    ...(logEnd !== undefined && { logEnd }),
  };
}
