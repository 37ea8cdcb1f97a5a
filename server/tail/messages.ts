import { type MessageInitShape } from "@bufbuild/protobuf";
import { type LogOffsets, type TailPosition } from "#core/tail/cursor.ts";
import { StoreUnavailableError } from "#core/store/store.ts";
import { isLimited } from "#core/tenants/visibility.ts";
import { type Event } from "#gen/weir/v1/event_pb.ts";
import { type TailEventsResponseSchema } from "#gen/weir/v1/tail_pb.ts";
import { type Telemetry } from "#runtime/telemetry.ts";
import { fromMillis, shownTo } from "../rpc/mappers.ts";
import { type WorkMeter } from "../tenants/work.ts";
import { type CursorOf } from "./cursors.ts";
import { watchMissedEvents } from "./missed-events.ts";
import { distance, furthest, hasReached, validOffsets } from "./offsets.ts";
import { type TailReader } from "./reader.ts";
import { cursorExpired } from "./errors.ts";
import { type TailQuery } from "./request.ts";
import { type CatchUp } from "./catch-up.ts";
import { type Form, type Chunk, type TailEvent } from "./chunk.ts";

/** A response message of TailEvents. */
export type TailMessage = MessageInitShape<typeof TailEventsResponseSchema>;

/** Dependencies of {@link tailMessages}. */
export interface TailMessagesOptions {
  /** A log that has ended has only `ring` and `logs`. */
  readonly reader: Pick<TailReader, "ring" | "logs"> &
    Partial<Pick<TailReader, "version" | "isStoringBehind">>;
  readonly catchUp: Pick<CatchUp, "read">;
  readonly cursorOf: CursorOf;
  /** Paces the reads from the database, which are of everyone's events. */
  readonly work?: WorkMeter;
  readonly telemetry: Pick<Telemetry, "count" | "record">;
}

/** A tail's request, with its resolved start. */
export interface OpenedTail extends TailQuery {
  readonly from: TailPosition;
  readonly form: Form;
  /** The end of a log that gets no more events, and the cursor in the log that follows it. */
  readonly until?: { readonly offsets: LogOffsets; readonly nextCursor: string };
}

/** Batch limits. They are small because each stalled client holds about one batch in memory. */
const BATCH_EVENTS = 100;
const BATCH_BYTES = 64 * 1024;
/** An ON_LAG_SKIP tail that is at most this many records behind catches up instead of skipping. */
const SKIP_RECORDS = 10_000n;
/** The retry interval while the database is unavailable. */
const RETRY_MS = 1_000;

/**
 * Generates a tail's messages after `opened`. Each is built only when the previous one has been consumed; in between,
 * the tail holds only its position. Runs until the signal is aborted, then throws its reason, or to the end that `until` gives.
 */
export async function* tailMessages(
  options: TailMessagesOptions,
  query: OpenedTail,
  signal: AbortSignal,
): AsyncGenerator<TailMessage> {
  let hasEnded = false;
  const next = createTail(options, query, signal, () => (hasEnded = true));
  // No variable holds the message, so it can be garbage-collected while the client is stalled.
  do yield await next();
  while (!hasEnded);
}

function createTail(
  { reader, catchUp, cursorOf, work, telemetry }: TailMessagesOptions,
  { from, form, filter, matching, viewer, start, skips, heartbeatMs, until }: OpenedTail,
  signal: AbortSignal,
  onEnd: () => void,
): () => Promise<TailMessage> {
  const { ring } = reader;
  // `last` promises only the events that still exist. They can precede one that retention has removed.
  const self = { share: viewer.share, work, promisedFrom: start.at === "last" ? ring.end : undefined };
  let { offsets, since } = from;
  // The number of the next chunk in the ring (undefined if the tail is outside the ring) and its first unread event.
  let chunkNumber: number | undefined;
  let index = 0;
  // A tail that asked to start in the past only counts as lagging after it has caught up once.
  let maySkip = skips && (start.at === "cursor" || start.at === "latest");
  let { visibility } = viewer;
  const { isOperator } = viewer;
  // The lag of a tenant or viewer is counted in its own events, so that a gap says nothing about the others.
  let sentFromStore = 0n;
  // Such a reader has no positions to append to a cursor, so each of its events is sent with a cursor of its own.
  let unsent: { readonly event: Event; readonly cursor: string }[] = [];

  // What the client was last told.
  let storingBehind = false;
  const findMissedEvents = watchMissedEvents(reader.version?.skipped ?? []);

  const cursor = (): string => cursorOf({ offsets, since });

  function heartbeatAt(at: string): TailMessage {
    storingBehind = reader.isStoringBehind ?? false;
    return {
      message: { case: "heartbeat", value: { cursor: at, time: fromMillis(Date.now()), storingBehind } },
    };
  }

  /**
   * Takes the next batch from a chunk and advances past it. `rest` is the index to continue at, or undefined if the
   * chunk is finished.
   */
  function take(
    chunk: Chunk,
    first: number,
  ): { readonly events: Event[]; readonly rest: number | undefined } {
    const isWhole = offsets === chunk.start;
    const taken: TailEvent[] = [];
    const events: Event[] = [];
    let bytes = 0;
    for (const each of chunk.matching(matching, first, visibility)) {
      const event = chunk.events[each]!;
      if (!isWhole && event.offset < (offsets.get(event.partition) ?? 0n)) continue;
      const { message, size } = event.toMessage(form);
      if (events.length > 0 && (bytes + size > BATCH_BYTES || events.length === BATCH_EVENTS)) {
        const target = new Map(offsets);
        for (const { partition, offset } of taken) target.set(partition, offset + 1n);
        offsets = target;
        return { events, rest: each };
      }
      taken.push(event);
      events.push(message);
      bytes += size;
    }
    offsets = furthest(offsets, chunk.end);
    return { events, rest: undefined };
  }

  /** The first message for events that were taken from the offsets `before`. */
  function batchOf(events: Event[], before: LogOffsets, source: "ring" | "store"): TailMessage | undefined {
    telemetry.count("weir.tail.events", { source }, events.length);
    if (isOperator) return { message: { case: "batch", value: { events, cursor: cursor() } } };
    sentFromStore = source === "store" ? sentFromStore + BigInt(events.length) : 0n;
    let after = before;
    unsent = events.map((event) => {
      after = new Map(after).set(event.position!.partition, event.position!.offset + 1n);
      return { event: shownTo(viewer, event), cursor: cursorOf({ offsets: after, since }) };
    });
    return fromUnsent();
  }

  function fromUnsent(): TailMessage | undefined {
    const full = isLimited(visibility) ? visibility.within : visibility;
    for (let next = unsent.shift(); next !== undefined; next = unsent.shift()) {
      // The type may have become private while the client was stalled.
      if (full.tenant === undefined || full.publicTypes.has(next.event.cloudEvent!.type))
        return { message: { case: "batch", value: { events: [next.event], cursor: next.cursor } } };
    }
    return undefined;
  }

  function gapTo(target: LogOffsets, reason: "LAG" | "EXPIRED", targetSince = since): TailMessage {
    telemetry.count("weir.tail.gaps", { reason });
    const [missed, fromCursor] = [isOperator ? distance(offsets, target) : 0n, cursor()];
    since = targetSince;
    offsets = target;
    sentFromStore = 0n;
    chunkNumber = undefined;
    return { message: { case: "gap", value: { missed, cursor: cursor(), reason, fromCursor } } };
  }

  /** Handles a recreated topic or another database server: returns a gap or throws if this tail's offsets are affected. */
  function onLogReset(): TailMessage {
    const valid = validOffsets({ offsets, since }, reader.logs);
    if (valid !== offsets && skips) return gapTo(valid, "EXPIRED", reader.logs.since);
    ({ since } = reader.logs);
    chunkNumber = undefined;
    if (valid !== offsets) throw cursorExpired(cursorOf({ offsets: valid, since }), "ANOTHER_LOG");
    // A client appends the positions of the next events to its cursor, so it needs a cursor from after the change.
    return heartbeatAt(cursor());
  }

  /** The message about a change that the client must know of, if there is any. Throws if it cannot be sent as a gap. */
  function fromChanges(): TailMessage | undefined {
    if (since !== reader.logs.since) return onLogReset();
    const missedFrom = reader.version && findMissedEvents(reader.version.skipped, offsets);
    if (missedFrom !== undefined) {
      const fromCursor = cursorOf({ offsets: missedFrom, since });
      if (!skips) throw cursorExpired(fromCursor, "RESET");
      telemetry.count("weir.tail.gaps", { reason: "RESET" });
      return { message: { case: "gap", value: { cursor: cursor(), reason: "RESET", fromCursor } } };
    }
    return (reader.isStoringBehind ?? false) === storingBehind ? undefined : heartbeatAt(cursor());
  }

  /** The next batch from the ring, or undefined if there is nothing new or the tail is too far behind. */
  function fromRing(): TailMessage | undefined {
    for (;;) {
      if (chunkNumber === undefined) {
        chunkNumber = ring.numberFor(offsets);
        index = 0;
        if (chunkNumber === undefined) return undefined;
      }
      maySkip = skips;
      const chunk = ring.get(chunkNumber);
      if (chunk === undefined) {
        if (chunkNumber >= ring.next) return undefined;
        chunkNumber = undefined;
        continue;
      }
      const before = offsets;
      const { events, rest } = take(chunk, index);
      if (rest === undefined) chunkNumber += 1;
      index = rest ?? 0;
      if (events.length > 0) return batchOf(events, before, "ring");
    }
  }

  /** The next message from the database for a tail that is behind the ring, or undefined if there is none yet. */
  async function fromStore(to: LogOffsets): Promise<TailMessage | undefined> {
    if (maySkip && (isOperator ? distance(offsets, to) : sentFromStore) > SKIP_RECORDS)
      return gapTo(to, "LAG");
    const found = await catchUp.read(self, { filter, visibility }, offsets, { offsets: to, since }, signal);
    switch (found.outcome) {
      case "busy":
        return undefined;
      case "pending":
        await ring.wait(RETRY_MS, signal);
        return undefined;
      case "expired":
        if (!skips) throw cursorExpired(cursorOf({ offsets: found.oldest, since }), "RETENTION");
        return gapTo(found.oldest, "EXPIRED");
      case "chunk": {
        const before = offsets;
        const { events } = take(found.chunk, 0);
        return events.length > 0 ? batchOf(events, before, "store") : undefined;
      }
    }
  }

  return async () => {
    const due = performance.now() + heartbeatMs;
    for (;;) {
      signal.throwIfAborted();
      if (!isOperator) visibility = await viewer.currentVisibility();
      const live = fromUnsent() ?? fromChanges() ?? fromRing();
      if (live !== undefined) return live;
      if (until !== undefined && hasReached(offsets, until.offsets)) {
        onEnd();
        // A client appends the positions of the next events to its cursor, so it needs one in their log.
        return heartbeatAt(until.nextCursor);
      }
      const left = due - performance.now();
      if (left <= 0) return heartbeatAt(cursor());
      if (chunkNumber !== undefined || ring.end === undefined) {
        await ring.wait(left, signal);
        continue;
      }
      const waitMs = work?.readWaitMs() ?? 0;
      if (waitMs > 0) {
        await ring.wait(Math.min(waitMs, left), signal);
        continue;
      }
      try {
        const stored = await fromStore(ring.end);
        if (stored !== undefined) return stored;
      } catch (error) {
        if (signal.aborted || !(error instanceof StoreUnavailableError)) throw error;
        await ring.wait(Math.min(RETRY_MS, left), signal);
      }
    }
  };
}
