import { type MessageInitShape } from "@bufbuild/protobuf";
import { durationFromMs, timestampFromDate } from "@bufbuild/protobuf/wkt";
import { type Client } from "@connectrpc/connect";
import { type WeirError } from "../rpc/error.ts";
import { type Event } from "../gen/weir/v1/event_pb.ts";
import {
  OnLag,
  type TailBatch,
  type TailEventsRequestSchema,
  type TailGap,
  type TailService,
} from "../gen/weir/v1/tail_pb.ts";
import { backoffMs, isRetryable } from "../rpc/retry.ts";
import { TailError } from "./tail-error.ts";
import { openTailStream } from "./stream.ts";
import { MAX_TIMER_MS } from "../timers.ts";

/** Which events a tail has, where it begins, and who is told of what befalls it. */
export interface TailOptions {
  /** Weir's filter language; all events without it. */
  readonly filter?: string | undefined;
  /** Goes on after this cursor of an earlier tail, be it with another filter. Then `fromTime` and `last` say nothing. */
  readonly cursor?: string | undefined;
  /**
   * Begins with the first event of each partition that was accepted at this time or later; all that stands after it on the log
   * comes, replayed events that were accepted before, too. At most 60 s ahead. By default a tail begins with what is stored from
   * now on.
   */
  readonly fromTime?: Date | undefined;
  /** Begins with the newest events that match: so many, 1 to 1,000, oldest first. */
  readonly last?: number | undefined;
  /** Whether events come with their data. Default false. */
  readonly withData?: boolean | undefined;
  /** Raised, it ends the loop, without an error. */
  readonly signal?: AbortSignal | undefined;
  /**
   * For a live view: where the loop has fallen far behind, the tail is moved to the newest events, and this is told what was
   * passed by before the loop gets the next one. Without it the loop gets every event, however late.
   */
  readonly onGap?: ((gap: TailGap) => void) | undefined;
  /** Told that the stream is open: at first, and each time that it was opened again. */
  readonly onOpen?: (() => void) | undefined;
  /** Told why the stream broke off, or could not be opened. It is tried again, for as long as it takes. */
  readonly onLost?: ((error: WeirError) => void) | undefined;
  /**
   * How long the server may be silent, in milliseconds: 1,000 to 60,000, 15,000 by default. After twice that and two seconds
   * the connection is taken for lost.
   */
  readonly heartbeatMs?: number | undefined;
}

/** Events as they come. One loop at a time reads it; a later one goes on where the one before was left. */
export interface Tail extends AsyncIterable<Event> {
  /**
   * Where to go on: after the event that the loop got last. Kept once that event is dealt with, and given to
   * `tail({ cursor })` within the time of retention, it leaves nothing out and repeats nothing. undefined until the stream
   * was open once.
   */
  readonly cursor: string | undefined;
}

const DEFAULT_HEARTBEAT_MS = 15_000;
/** What a heartbeat may be late, in milliseconds. */
const HEARTBEAT_GRACE_MS = 2_000;
/** Reasons of Weir's that have no RetryInfo and are not the request's fault. */
const TRANSIENT_REASONS: readonly unknown[] = ["INTERNAL", "CANCELLED"];
/** Where there were expired tokens alone for so long, no clock is a little behind: no fresh one will come. */
const MAX_EXPIRED_MS = 300_000;

/** @param hasFreshTokens whether each stream has a token of its own, so that an expired one is no reason to give up. */
export function createTail(
  service: Client<typeof TailService>,
  options: TailOptions = {},
  hasFreshTokens = false,
): Tail {
  const { signal, onGap, onOpen, onLost, heartbeatMs = DEFAULT_HEARTBEAT_MS } = options;
  const request = requestOf(options, heartbeatMs);
  const silenceMs = 2 * heartbeatMs + HEARTBEAT_GRACE_MS;
  /** The message that the loop is at, how many of its events it has got, and the cursor of the message before. */
  let message: Pick<TailBatch, "events"> & Pick<Tail, "cursor"> = { events: [], cursor: options.cursor };
  let delivered = 0;
  let previousCursor = options.cursor;
  const cursor = (): string | undefined =>
    delivered === message.events.length
      ? message.cursor
      : cursorAfter(previousCursor, message.events.slice(0, delivered));

  function advanceTo(events: Event[], at: string | undefined): void {
    previousCursor = cursor();
    message = { events, cursor: at ?? previousCursor };
    delivered = 0;
  }

  /** The events for one loop, until `loop` is raised. */
  async function* follow(loop: AbortSignal): AsyncGenerator<Event, void> {
    const isAborted = (): boolean => loop.aborted;
    // What a loop before this one has left is asked for again.
    advanceTo([], undefined);
    let failures = 0;
    let expiredSince: number | undefined;
    while (!isAborted()) {
      const stream = openTailStream(service, startingAt(cursor(), request), { silenceMs, signal: loop });
      try {
        let next = await stream.next();
        for (; next.end === undefined; next = await stream.next()) {
          const { case: kind, value } = next.message;
          expiredSince = undefined;
          if (kind === "opened") onOpen?.();
          else failures = 0;
          if (kind === "gap") onGap?.(value);
          advanceTo(kind === "batch" ? value.events : [], value?.cursor);
          for (const event of message.events) {
            if (isAborted()) return;
            delivered += 1;
            yield event;
          }
        }
        if (isAborted()) return;
        const { end } = next;
        const now = performance.now();
        expiredSince = end.reason === "TOKEN_EXPIRED" ? (expiredSince ?? now) : undefined;
        const mayBeFresh = hasFreshTokens && now - (expiredSince ?? now) < MAX_EXPIRED_MS;
        if (!isRetryable(end, mayBeFresh) && !TRANSIENT_REASONS.includes(end.reason))
          throw new TailError(end);
        // A stream has its time; one that ended so is no loss.
        const isRoutine = end.reason === "DEADLINE_EXCEEDED" && failures === 0;
        if (!isRoutine) onLost?.(end);
        await pause(isRoutine ? 0 : backoffMs(failures, end.retryAfterMs), loop);
        failures += 1;
      } finally {
        stream.close();
      }
    }
  }

  /** The same, until the tail's own signal is raised as well. */
  async function* followUntil(loop: AbortController): AsyncGenerator<Event, void> {
    const leave = (): void => loop.abort();
    signal?.addEventListener("abort", leave);
    if (signal?.aborted === true) leave();
    try {
      yield* follow(loop.signal);
    } finally {
      signal?.removeEventListener("abort", leave);
    }
  }

  return {
    get cursor() {
      return cursor();
    },
    [Symbol.asyncIterator]() {
      const loop = new AbortController();
      const events = followUntil(loop);
      return {
        next: () => events.next(),
        // A generator's own `return` would wait for the event that a `next` before it waits for.
        return() {
          loop.abort();
          return events.return();
        },
      };
    },
  };
}

type TailRequest = MessageInitShape<typeof TailEventsRequestSchema>;

function requestOf(options: TailOptions, heartbeatMs: number): TailRequest {
  const { filter = "", fromTime, last, withData = false, onGap } = options;
  if (fromTime !== undefined && last !== undefined)
    throw new TypeError("A tail begins at one place: give fromTime or last, not both");
  if (Number.isNaN(fromTime?.getTime())) throw new TypeError("fromTime is an invalid date");
  return {
    filter,
    withData,
    onLag: onGap === undefined ? OnLag.CATCH_UP : OnLag.SKIP,
    heartbeatInterval: durationFromMs(heartbeatMs),
    ...(fromTime && { start: { case: "fromTime", value: timestampFromDate(fromTime) } }),
    ...(last !== undefined && { start: { case: "last", value: last } }),
  };
}

function startingAt(cursor: string | undefined, request: TailRequest): TailRequest {
  return cursor === undefined ? request : { ...request, start: { case: "cursor", value: cursor } };
}

/** The contract has it so: a cursor, and of each partition the last event since. */
function cursorAfter(cursor: string | undefined, events: readonly Event[]): string | undefined {
  const last = new Map(events.map(({ position }) => [position?.partition, position?.offset]));
  const positions = Array.from(last, ([partition, offset]) => `~${String(partition)}.${String(offset)}`);
  return cursor === undefined ? undefined : cursor + positions.join("");
}

function pause(ms: number, signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const end = (): void => {
      clearTimeout(timer);
      signal.removeEventListener("abort", end);
      resolve();
    };
    const timer = setTimeout(end, Math.min(ms, MAX_TIMER_MS));
    signal.addEventListener("abort", end);
    if (signal.aborted) end();
  });
}
