import { type MessageInitShape } from "@bufbuild/protobuf";
import { type HandlerContext } from "@connectrpc/connect";
import { toErased } from "#core/erasures/erased.ts";
import { occurredAt } from "#core/event-time.ts";
import { formatEventName } from "#core/event-name.ts";
import { type LogPosition, type StoredEvent } from "#core/event.ts";
import { type EventReader } from "#core/store/store.ts";
import { ALL_EVENTS } from "#core/tenants/visibility.ts";
import { type Event } from "#gen/weir/v1/event_pb.ts";
import {
  type GetEventJourneyRequest,
  type GetEventJourneyResponseSchema,
  type InFlightSchema,
} from "#gen/weir/v1/search_pb.ts";
import { findErasedTime } from "#postgres/erasures/list.ts";
import { deliveriesOf, type DeliveryFacts } from "#postgres/journey/deliveries.ts";
import { matchesStoredName, MAX_ROWS, skipAt } from "#postgres/journey/facts.ts";
import { type ConsumedPartition, readConsumedPartitions } from "#postgres/accounting/log-audit.ts";
import { type Database } from "#postgres/db/pool.ts";
import { hasScope } from "../auth/auth.ts";
import { abortErrorOf } from "../http/deadlines.ts";
import { createSemaphore } from "#runtime/semaphore.ts";
import { fromMicros, toEventMessage, viewOf } from "../rpc/mappers.ts";
import { deliveryStations } from "./delivery-stations.ts";
import { erasedStation, findErasure } from "./erasure.ts";
import { expiredStations, type Expiry, findExpiry } from "./expiry.ts";
import {
  collectFacts,
  type Facts,
  factsOf,
  isOfConflict,
  targetTime,
  otherTimes,
  positionKey,
  describePosition,
  type JourneyTarget,
} from "./facts.ts";
import { recordedStations, unsearchedOutboxes } from "./outbox-stations.ts";
import { type RecordLookup, type LogLookup, type LogOptions, createLogLookup } from "./log-lookup.ts";
import { notFound, notStored } from "./not-found.ts";
import { findPublishedRecords } from "./published-entries.ts";
import { readTarget } from "./request.ts";
import { describeRetentionOf } from "../retention/where.ts";
import { acceptanceOf, type Skipped, stationsOf } from "./stations.ts";
import { tenantJourney } from "./tenant-journey.ts";
import { type Outboxes, type OutboxSearch } from "../outbox/outboxes.ts";
import { invalidField } from "../rpc/errors.ts";
import { type RunRead } from "../search/reads.ts";
import { requireFull, type ViewerOf } from "../tenants/viewer.ts";

/** Dependencies of GetEventJourney. */
export interface JourneyOptions extends Omit<LogOptions, "semaphore"> {
  readonly database: Database;
  readonly store: EventReader;
  readonly runRead: RunRead;
  readonly viewerOf: ViewerOf;
  readonly outboxes: Pick<Outboxes, "search">;
  /** The consumer group that stores the events of `topic`. */
  readonly group: string;
}

type JourneyResponse = MessageInitShape<typeof GetEventJourneyResponseSchema>;

/** What the database knows about the event. */
interface StoreLookup {
  readonly facts: Facts;
  /** The group's progress in each partition, read before the facts. */
  readonly passed: ReadonlyMap<number, ConsumedPartition>;
  readonly skips: readonly Skipped[];
  readonly expiry: Expiry;
  /** The deliveries of the stored event that the request most likely means. The log may yet point to another. */
  readonly delivered: { readonly time: bigint; readonly facts: DeliveryFacts } | undefined;
}

/** Limits concurrent lookups in the log across all journeys. */
const LOG_LIMITS = { concurrency: 8, queue: 64, waitMs: 1_000 };
/** The limit on reported records that have no outcome yet. */
const MAX_PENDING = 10;

/**
 * Implements SearchService/GetEventJourney. Queries the outboxes, the database, and then the log for what those cannot know.
 */
export function createGetEventJourney(options: JourneyOptions) {
  const log = { ...options, semaphore: createSemaphore(LOG_LIMITS) };
  return async (request: GetEventJourneyRequest, context: HandlerContext): Promise<JourneyResponse> => {
    const { signal } = context;
    const viewer = await options.viewerOf(context);
    const visibility = requireFull(viewer.visibility);
    const target = readTarget(request, visibility.tenant);
    if (visibility.tenant !== undefined)
      return options.runRead({ method: "journey", share: viewer.share, signal }, async () => {
        const journey = await tenantJourney(options, target, visibility, signal);
        if (journey === undefined) throw notStored(request);
        return journey;
      });
    const showsText = hasScope(context, "subscriptions.read");
    const recorded = await options.outboxes.search(target, signal);
    const store = await options.runRead({ method: "journey", share: "operator", signal }, () =>
      lookUp(options, target, recorded, signal),
    );
    const lookup = createLogLookup(log, signal);
    try {
      const inLog = await readFromLog(lookup, store, target.position);
      rejectOtherEvent(target, store.facts, eventOf(inLog));
      const response = await buildResponse(
        { ...options, showsText, signal },
        target,
        { ...store, recorded },
        inLog,
        lookup,
      );
      if (response !== undefined) return response;
      throw await notFound(
        options,
        { target, ...store, inLog, lookup, unsearched: recorded.unavailable },
        signal,
      );
    } catch (error) {
      if (signal.aborted) throw abortErrorOf(signal);
      throw error;
    }
  };
}

async function lookUp(
  { database, store, group, topic }: JourneyOptions,
  target: JourneyTarget,
  recorded: OutboxSearch,
  signal: AbortSignal,
): Promise<StoreLookup> {
  // Read progress first, so that the later queries see an outcome for every offset below it.
  const passed = await readConsumedPartitions(database, { group, topic }, signal);
  const { position } = target;
  const since = position?.topic === topic ? passed.get(position.partition)?.logSinceMicros : undefined;
  const facts = await collectFacts(database, store, group, { ...target, since }, signal);
  const skips: Skipped[] = [];
  for (const pending of pendingPositions(facts, position)) {
    if (!isPassed(passed, topic, pending)) continue;
    const skip = await skipAt(database, group, pending, signal);
    const logSince = passed.get(pending.partition)?.logSinceMicros;
    if (skip === undefined || (logSince !== undefined && skip.recordedAt < logSince)) continue;
    skips.push({ ...skip, position: pending });
  }
  const known = targetTime(facts, target, undefined);
  const published = recorded.entries.flatMap((entry) => entry.position ?? []);
  const candidates = [...pendingPositions(facts, position), ...published].filter((each) =>
    isPassed(passed, topic, each),
  );
  const expiry = await findExpiry(
    database,
    { target: { ...target, time: known }, facts, passed },
    candidates,
    signal,
  );
  let time = known ?? (expiry.kept && occurredAt(expiry.kept));
  // The list of erased events outlives the event and its kept copy.
  if (time === undefined && position === undefined && recorded.entries.length === 0)
    time = await findErasedTime(database, formatEventName(target.source, target.id), signal);
  const delivered =
    time === undefined
      ? undefined
      : { time, facts: await deliveriesOf(database, { ...target, time }, ALL_EVENTS, signal) };
  return { facts, passed, skips, expiry, delivered };
}

/** Positions that hold, or may hold, a record of the event with no outcome in the database. */
function pendingPositions(
  { stored, duplicates, deadLetters, replays }: Facts,
  position: LogPosition | undefined,
): readonly LogPosition[] {
  const positions = new Map(position && [[positionKey(position), position]]);
  for (const [posKey, replay] of replays)
    if (!isOfConflict(deadLetters.get(positionKey(replay.deadLetter))))
      positions.set(posKey, replay.position);
  const open = [...positions].filter(
    ([posKey]) => !stored.has(posKey) && !duplicates.has(posKey) && !deadLetters.has(posKey),
  );
  return open.slice(0, MAX_PENDING).map(([, each]) => each);
}

function isPassed(passed: StoreLookup["passed"], topic: string, position: LogPosition): boolean {
  return position.topic === topic && position.offset < (passed.get(position.partition)?.highWater ?? 0n);
}

/** Reads the record at the position from the log, unless the database already knows when it was accepted. */
async function readFromLog(
  lookup: LogLookup,
  { facts }: StoreLookup,
  position: LogPosition | undefined,
): Promise<RecordLookup | undefined> {
  if (position === undefined) return undefined;
  const posKey = positionKey(position);
  return facts.stored.has(posKey) || facts.deadLetters.has(posKey) ? undefined : lookup.recordAt(position);
}

function eventOf(inLog: RecordLookup | undefined): StoredEvent | undefined {
  return inLog?.record?.event.ok === true ? inLog.record.event.value : undefined;
}

/** @throws ConnectError if the requested position holds a different event. */
function rejectOtherEvent(
  { source, id, time, position }: JourneyTarget,
  { stored, duplicates, deadLetters }: Facts,
  logged: StoredEvent | undefined,
): void {
  if (position === undefined) return;
  const posKey = positionKey(position);
  const [row, duplicate, deadLetter] = [stored.get(posKey), duplicates.get(posKey), deadLetters.get(posKey)];
  const actual = row?.event.event ?? duplicate ?? deadLetter?.event ?? logged?.event;
  const isSame =
    actual === deadLetter?.event && deadLetter?.event !== undefined
      ? matchesStoredName(deadLetter.event, { source, id })
      : actual?.source === source && actual.id === id;
  const eventTime =
    row?.eventTime ?? duplicate?.eventTime ?? deadLetter?.eventTime ?? (logged && occurredAt(logged));
  const invalid = (description: string): Error => invalidField("position", "INVALID_REQUEST", description);
  if (actual !== undefined && !isSame)
    throw invalid(
      `The position holds a different event: ${formatEventName(actual.source, actual.id)}. If the topic has been recreated, retry without the position.`,
    );
  if (time !== undefined && eventTime !== undefined && eventTime !== time)
    throw invalid(
      `The event at this position has a different time: ${new Date(Number(eventTime / 1_000n)).toISOString()}.`,
    );
}

/** Builds the response. Returns undefined if nothing is known about the event. */
async function buildResponse(
  {
    database,
    topic,
    showsText,
    signal,
  }: JourneyOptions & { readonly showsText: boolean; readonly signal: AbortSignal },
  target: JourneyTarget,
  { facts, passed, skips, expiry, delivered, recorded }: StoreLookup & { readonly recorded: OutboxSearch },
  inLog: RecordLookup | undefined,
  lookup: LogLookup,
): Promise<JourneyResponse | undefined> {
  const { position } = target;
  const logged = eventOf(inLog);
  const eventTime =
    targetTime(facts, target, logged && occurredAt(logged)) ??
    delivered?.time ??
    recorded.entries[0]?.eventTime ??
    undefined;
  const entries = recorded.entries.filter((entry) => (entry.eventTime ?? undefined) === eventTime);
  const own = factsOf(facts, eventTime, position);
  const kept = expiry.kept && occurredAt(expiry.kept) === eventTime ? expiry.kept : undefined;
  const accepted = kept === undefined ? [] : [acceptanceOf(kept)];
  if (logged !== undefined && inLog?.record?.isReplay === false) accepted.push(acceptanceOf(logged));
  const isHere = (candidate: LogPosition): boolean =>
    position !== undefined && positionKey(candidate) === positionKey(position);
  const open = pendingPositions(own, position);
  const ownSkips = skips.filter((skip) =>
    open.some((candidate) => positionKey(candidate) === positionKey(skip.position)),
  );
  const expired = expiredStations(expiry, [
    ...open,
    ...[kept, ...entries].flatMap((each) => each?.position ?? []),
  ]);
  const stations = [
    ...recordedStations(entries),
    ...stationsOf({ facts: own, accepted, skips: ownSkips }),
    ...expired,
  ];
  const deliveries = delivered?.time === eventTime ? delivered?.facts : undefined;
  if (deliveries !== undefined) stations.push(...deliveryStations(deliveries, showsText));
  const erased = await findErasure(database, { ...target, time: eventTime }, own, logged, signal);
  if (erased !== undefined) stations.push(erasedStation(erased));
  // A recorded replay proves that its record exists. A position from the caller must be confirmed by the log.
  const waiting = open.filter(
    (candidate) =>
      candidate.topic === topic &&
      !isPassed(passed, topic, candidate) &&
      (!isHere(candidate) || inLog?.record !== undefined || own.replays.has(positionKey(candidate))),
  );
  const outcomes = [own.stored, own.duplicates, own.deadLetters];
  const isAccountedFor = outcomes.some(({ size }) => size > 0) || expired.length > 0 || erased !== undefined;
  const isUnread = (at: LogPosition): boolean =>
    !isPassed(passed, topic, at) && !outcomes.some((rows) => rows.has(positionKey(at)));
  const published = await findPublishedRecords(
    lookup,
    entries.filter(({ position: at }) => at?.topic === topic && (!isAccountedFor || isUnread(at))),
  );
  for (const at of published.confirmed.filter(isUnread))
    if (!waiting.some((each) => positionKey(each) === positionKey(at))) waiting.push(at);
  if (stations.length === 0 && waiting.length === 0) return undefined;
  const ranges = waiting.length > 0 ? await lookup.ranges() : undefined;
  const isDeleted = ({ partition, offset }: LogPosition): boolean =>
    offset < (ranges?.get(partition)?.start ?? 0n);
  const others = otherTimes(
    facts,
    eventTime,
    recorded.entries.flatMap((entry) => entry.eventTime ?? []),
  );
  // What retention has removed is not shown, even if the log still has it or a duplicate of it.
  const remaining = kept ?? (expired.length === 0 && own.duplicates.size === 0 ? logged : undefined);
  const event = eventMessage(
    own,
    remaining && erased ? toErased(remaining, Number(erased.erasedAt / 1_000n)) : remaining,
  );
  const known = { source: target.source, time: eventTime, isStored: own.stored.size > 0 };
  const retention =
    known.isStored || expired.length > 0 ? await describeRetentionOf(database, known, signal) : undefined;
  return {
    stations,
    ...(retention !== undefined && { retention }),
    ...(event && { event }),
    inFlight: waiting
      .filter((candidate) => !isDeleted(candidate))
      .map((candidate) => toInFlight(candidate, passed, ranges)),
    otherTimes: others.slice(0, MAX_ROWS).map(fromMicros),
    truncated: facts.truncated || others.length > MAX_ROWS || deliveries?.truncated === true,
    unknown: [
      ...unsearchedOutboxes(recorded, stations),
      ...(isAccountedFor || published.confirmed.length > 0 ? [] : published.explanations),
      ...unknownAt(position, inLog, own),
      ...(waiting.length > 0 && ranges === undefined
        ? [
            "It is unknown how many events are not stored yet: the event log did not return the log end offsets.",
          ]
        : []),
      ...waiting
        .filter(isDeleted)
        .map(
          (candidate) =>
            `The outcome of the record at ${describePosition(candidate)} is unknown: the event log deleted it before the consumer group read it.`,
        ),
      ...open
        .filter(
          (candidate) =>
            isPassed(passed, topic, candidate) &&
            !expiry.positions.has(positionKey(candidate)) &&
            !skips.some((skip) => skip.position === candidate),
        )
        .map(
          (candidate) =>
            `The outcome of the record at ${describePosition(candidate)} is unknown: the consumer group has passed it, but the database has no trace of it. It has expired, the topic was recreated, or the event store has lost it, which \`weir status\` reports.`,
        ),
    ],
  };
}

/** Explains what could not be learned from the log about the position. */
function unknownAt(
  position: LogPosition | undefined,
  inLog: RecordLookup | undefined,
  { replays }: Facts,
): readonly string[] {
  if (position === undefined || inLog === undefined) return [];
  const { record, failure } = inLog;
  const where = describePosition(position);
  if (failure !== undefined)
    return [`Could not check whether the record at ${where} exists or when it was accepted: ${failure}.`];
  if (record === undefined)
    return [`The accept time of the record at ${where} is unknown: the event log no longer has it.`];
  if (!record.event.ok)
    return [
      `Could not check whether the record at ${where} is this event, because it cannot be decoded. ${record.event.violations[0].description}`,
    ];
  if (record.isReplay && !replays.has(positionKey(position)))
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
  passed: StoreLookup["passed"],
  ranges: Awaited<ReturnType<LogLookup["ranges"]>>,
): MessageInitShape<typeof InFlightSchema> {
  const highWater = passed.get(position.partition)?.highWater;
  const logEnd = ranges?.get(position.partition)?.end;
  return {
    position,
    ...(highWater !== undefined && { highWater }),
    ...(logEnd !== undefined && { logEnd }),
  };
}
