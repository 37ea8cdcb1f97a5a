import { toBinary } from "@bufbuild/protobuf";
import { type Evaluator } from "#core/filter/evaluate.ts";
import { type ExaminedEvent } from "#core/filter/examine.ts";
import { type LogOffsets } from "#core/tail/cursor.ts";
import { type LogChunk } from "#core/store/log.ts";
import { isLimited, type Visibility } from "#core/tenants/visibility.ts";
import { type Event, EventSchema } from "#gen/weir/v1/event_pb.ts";
import { toEventMessage, viewOf, withPreview } from "../rpc/mappers.ts";
import { createFindVisible } from "./visible.ts";

/** How an event is sent: without its payload, with a preview of it, with it, or with it in a JSON response. */
export type Form = "summary" | "preview" | "data" | "json";

/** A message with its protobuf size in bytes. */
export interface SizedMessage {
  readonly message: Event;
  readonly size: number;
}

/** An event shared by all tails. Its messages are built once and cached. */
export interface TailEvent {
  readonly examined: ExaminedEvent;
  readonly partition: number;
  readonly offset: bigint;
  toMessage(form: Form): SizedMessage;
}

/** A filter, with the key under which chunks cache its matches. */
export interface TailFilter {
  /** The filter's canonical text. */
  readonly canonical: string;
  readonly matches: Evaluator;
}

/** The events between two sets of offsets. */
export interface Chunk {
  readonly start: LogOffsets;
  readonly end: LogOffsets;
  readonly events: readonly TailEvent[];
  /** Estimated memory use in bytes. */
  readonly bytes: number;
  /**
   * The indices of the visible, matching events from `first` on, in order. Readers of all events share the results for
   * the first few filters, with `now` fixed at the first call. All other results are evaluated lazily.
   */
  matching(filter: TailFilter, first: number, visibility: Visibility): Iterable<number>;
}

/** The estimated size of an empty chunk, which holds offsets for every partition. */
const CHUNK_BYTES = 1_024;
/** A generous estimate of an event's size, excluding its payload and values derived from the payload. */
const EVENT_BYTES = 4_096;
/**
 * The part of each event's estimate that the match cache may use, and the fixed overhead of a cache entry, in bytes.
 * Without a limit, memory would grow with the number of distinct filters.
 */
const CACHE_BYTES_PER_EVENT = 512;
const CACHE_ENTRY_BYTES = 64;
/** A payload may be kept as bytes, text, parsed JSON, folded text and terms (48 bytes each). */
const DATA_FACTOR = 7;

/** Creates a chunk from the events that were read starting at `start`. */
export function createChunk(start: LogOffsets, { events: read, next }: LogChunk): Chunk {
  const events = read.map(createTailEvent);
  const findVisible = createFindVisible(read);
  const cache = new Map<string, readonly number[]>();
  let room = events.length * CACHE_BYTES_PER_EVENT;
  return {
    start,
    end: next,
    events,
    bytes: read.reduce((sum, { stored }) => {
      const size = stored.event.data?.bytes.byteLength ?? 0;
      return sum + EVENT_BYTES + DATA_FACTOR * size;
    }, CHUNK_BYTES),
    matching({ canonical, matches }, first, visibility) {
      const now = Date.now();
      const isMatch = (index: number): boolean => matches(read[index]!, now);
      const isShared = !isLimited(visibility) && visibility.tenant === undefined;
      let indices = isShared ? cache.get(canonical) : undefined;
      const entryBytes = CACHE_ENTRY_BYTES + 2 * canonical.length;
      if (isShared && indices === undefined && entryBytes + 8 * events.length <= room) {
        indices = [...events.keys()].filter(isMatch);
        room -= entryBytes + 8 * indices.length;
        cache.set(canonical, indices);
      }
      if (indices !== undefined) return indices.filter((index) => index >= first);
      return (function* () {
        for (const index of findVisible(visibility, first)) if (isMatch(index)) yield index;
      })();
    },
  };
}

function createTailEvent(examined: ExaminedEvent): TailEvent {
  const { stored } = examined;
  const forms = new Map<Form, SizedMessage>();
  const { partition, offset } = stored.position;
  return {
    examined,
    partition,
    offset,
    toMessage(form) {
      return forms.getOrInsertComputed(form, () => {
        const view = viewOf(stored);
        const { data, ...event } = view.event;
        const message =
          form === "data" || form === "json"
            ? toEventMessage(view, form === "json")
            : withPreview(toEventMessage({ ...view, event }), form === "preview" ? data?.bytes : undefined);
        return { message, size: toBinary(EventSchema, message).byteLength };
      });
    },
  };
}
