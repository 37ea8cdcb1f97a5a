import { type MessageInitShape } from "@bufbuild/protobuf";
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { type Client } from "@connectrpc/connect";
import { type TemporalTime, toTimestamp } from "../instant.ts";
import { type Call, startCall } from "../rpc/call.ts";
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
import { readTailStream } from "./stream.ts";
import { pause } from "../waits.ts";

/** The filter, starting point and callbacks of a tail. */
export interface TailOptions {
  /** An expression in Weir's filter language. Default: all events. */
  readonly filter?: string | undefined;
  /**
   * Resumes after the cursor of an earlier tail, which may have had a different filter. Overrides `fromTime` and
   * `last`.
   */
  readonly cursor?: string | undefined;
  /**
   * Starts each partition at the first event accepted at or after this time, which may be at most 60 s in the future.
   * Everything later on the log follows, including replayed events that were accepted earlier. By default a tail starts
   * with events stored after its first stream opens, which is later than the call if Weir is unavailable.
   */
  readonly fromTime?: Date | TemporalTime | undefined;
  /** Starts with this many of the newest matching events (1 to 1,000), oldest first. */
  readonly last?: number | undefined;
  /** Whether to include each event's data. Default false. */
  readonly withData?: boolean | undefined;
  /** Whether to set `dataPreview`, the start of a text payload, in event messages without data. Default false. */
  readonly withPreview?: boolean | undefined;
  /** Aborting this signal ends the loop without an error. */
  readonly signal?: AbortSignal | undefined;
  /**
   * Set this callback for live views. If it is set and the loop falls far behind, the tail skips to the newest events
   * and reports the gap here before yielding the next event. Without the callback, the loop gets every event, however
   * late, or throws a {@link TailError} if it cannot.
   */
  readonly onGap?: ((gap: TailGap) => void) | undefined;
  /** Called when the stream opens, and after every reconnect. */
  readonly onOpen?: (() => void) | undefined;
  /** Called when the stream breaks or cannot be opened. The tail keeps retrying indefinitely. */
  readonly onLost?: ((error: WeirError) => void) | undefined;
  /**
   * Called with true at each heartbeat while accepted events have been waiting to be stored for more than a few seconds,
   * so that the tail is connected but not up to date. Called once with false when Weir has caught up.
   */
  readonly onStoringBehind?: ((isBehind: boolean) => void) | undefined;
  /**
   * The heartbeat interval in milliseconds: 1,000 to 60,000, default 15,000. The connection counts as lost after twice
   * this interval plus two seconds of silence.
   */
  readonly heartbeatMs?: number | undefined;
}

/** The keys of {@link TailOptions}. */
export const TAIL_KEYS: readonly string[] = [
  "filter",
  "cursor",
  "fromTime",
  "last",
  "withData",
  "withPreview",
  "signal",
  "onGap",
  "onOpen",
  "onLost",
  "onStoringBehind",
  "heartbeatMs",
];

/** A live stream of events. Read it with one loop at a time; a later loop resumes where the previous loop stopped. */
export interface Tail extends AsyncIterable<Event> {
  /**
   * The position after the last event yielded. Save it after processing that event and pass it to `tail({ cursor })`
   * within the retention period to resume without gaps or duplicates. It is undefined until the stream has opened once.
   */
  readonly cursor: string | undefined;
}

const DEFAULT_HEARTBEAT_MS = 15_000;
/** How late a heartbeat may be. */
const HEARTBEAT_GRACE_MS = 2_000;
/** Reasons that carry no RetryInfo but are not caused by the request. */
const TRANSIENT_REASONS: readonly unknown[] = ["INTERNAL", "CANCELLED"];
/** If tokens keep arriving expired for this long, clock skew is not the cause and no valid one will come. */
const MAX_EXPIRED_MS = 300_000;

/**
 * Creates a tail. `hasFreshTokens` means that each stream gets a new token, which makes an expired token worth a retry.
 */
export function createTail(
  service: Client<typeof TailService>,
  options: TailOptions = {},
  hasFreshTokens = false,
): Tail {
  const { onGap, onOpen, onLost, heartbeatMs = DEFAULT_HEARTBEAT_MS } = options;
  const request = requestOf(options, heartbeatMs);
  const silenceMs = 2 * heartbeatMs + HEARTBEAT_GRACE_MS;
  /** The current message. `delivered` counts how many of its events the loop has received. */
  let message: Pick<TailBatch, "events"> & Pick<Tail, "cursor"> = { events: [], cursor: options.cursor };
  let delivered = 0;
  let hasOpened = false;
  let wasBehind = false;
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

  /** Yields events for one loop until `loop` aborts. */
  async function* follow(loop: Call): AsyncGenerator<Event, void> {
    const { signal } = loop;
    // Drop the events that a previous loop did not consume. The new stream delivers them again.
    advanceTo([], undefined);
    let failures = 0;
    let expiredSince: number | undefined;

    async function waitToReconnect(end: WeirError): Promise<void> {
      if (signal.aborted) return;
      const now = performance.now();
      expiredSince = end.reason === "TOKEN_EXPIRED" ? (expiredSince ?? now) : undefined;
      const mayBeFresh = hasFreshTokens && now - (expiredSince ?? now) < MAX_EXPIRED_MS;
      // A cursor comes from an earlier tail that worked, and a reason shows that the URL is right.
      const hasSucceeded = hasOpened || (options.cursor !== undefined && end.reason !== undefined);
      const context = { hasFreshTokens: mayBeFresh, hasSucceeded };
      if (!isRetryable(end, context) && !TRANSIENT_REASONS.includes(end.reason)) throw new TailError(end);
      // The server limits the lifetime of a stream, so reaching that limit is not a lost connection.
      const isRoutine = end.reason === "DEADLINE_EXCEEDED" && failures === 0;
      if (!isRoutine) onLost?.(end);
      await pause(isRoutine ? 0 : backoffMs(failures, end.retryAfterMs), signal);
      failures += 1;
    }

    try {
      while (!signal.aborted) {
        const stream = readTailStream(service, startingAt(cursor(), request), { silenceMs, signal });
        let isBehind = false;
        for await (const { case: kind, value } of stream) {
          if (kind === "end") {
            await waitToReconnect(value);
            break;
          }
          expiredSince = undefined;
          hasOpened = true;
          if (kind === "opened") onOpen?.();
          else failures = 0;
          if (kind === "heartbeat") isBehind = value.storingBehind;
          // A stream that opens while storing is behind says so in its second message.
          if (isBehind ? kind === "heartbeat" : wasBehind && kind !== "opened") {
            wasBehind = isBehind;
            options.onStoringBehind?.(isBehind);
          }
          if (kind === "gap") onGap?.(value);
          advanceTo(kind === "batch" ? value.events : [], value?.cursor);
          for (const event of message.events) {
            if (signal.aborted) return;
            delivered += 1;
            yield event;
          }
        }
      }
    } finally {
      loop.end();
    }
  }

  return {
    get cursor() {
      return cursor();
    },
    [Symbol.asyncIterator]() {
      const loop = startCall(options.signal, 0);
      const events = follow(loop);
      return {
        next: () => events.next(),
        // A generator's own `return` would wait for a pending `next`, which may never resolve.
        return() {
          loop.cancel();
          return events.return();
        },
      };
    },
  };
}

type TailRequest = MessageInitShape<typeof TailEventsRequestSchema>;

function requestOf(options: TailOptions, heartbeatMs: number): TailRequest {
  const { filter = "", fromTime, last, withData = false, withPreview = false, onGap } = options;
  if (fromTime !== undefined && last !== undefined)
    throw new TypeError("Set either fromTime or last, not both");
  const start = toTimestamp(fromTime);
  if (fromTime && !start)
    throw new TypeError("fromTime must be a valid Date, or a Temporal.Instant or ZonedDateTime");
  return {
    filter,
    withData,
    withPreview,
    onLag: onGap === undefined ? OnLag.CATCH_UP : OnLag.SKIP,
    heartbeatInterval: durationFromMs(heartbeatMs),
    ...(start && { start: { case: "fromTime", value: start } }),
    ...(last !== undefined && { start: { case: "last", value: last } }),
  };
}

function startingAt(cursor: string | undefined, request: TailRequest): TailRequest {
  return cursor === undefined ? request : { ...request, start: { case: "cursor", value: cursor } };
}

/**
 * Builds a mid-batch cursor as the API defines it: the previous cursor, plus the last position since then in each
 * partition.
 */
function cursorAfter(cursor: string | undefined, events: readonly Event[]): string | undefined {
  const last = new Map(events.map(({ position }) => [position?.partition, position?.offset]));
  const positions = Array.from(last, ([partition, offset]) => `~${String(partition)}.${String(offset)}`);
  return cursor === undefined ? undefined : cursor + positions.join("");
}
