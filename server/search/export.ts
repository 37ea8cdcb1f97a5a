import { type MessageInitShape, toBinary } from "@bufbuild/protobuf";
import { type StoredEvent } from "#core/event.ts";
import { type Continuation, cursorOf, isSameCursor, type Page, type ScanQuery } from "#core/store/search.ts";
import { type Event, EventSchema } from "#gen/weir/v1/event_pb.ts";
import { type ExportEventsResponseSchema } from "#gen/weir/v1/search_pb.ts";
import { shownTo, toEventMessage, viewOf } from "../rpc/mappers.ts";
import { type Viewer } from "../tenants/viewer.ts";
import { type SearchQuery } from "./query.ts";

/** The size limit of an export message in protobuf bytes: a quarter of the default limit of gRPC clients. */
const MESSAGE_BYTES = 1024 * 1024;
const MESSAGE_EVENTS = 500;

/** Events, and where the export continues after them. */
interface Part {
  readonly events: Event[];
  readonly next: Continuation;
}

/**
 * Yields the messages of an export, each with a token for resuming after it. If what the viewer sees changes, the export
 * goes on from its last message with the new visibility.
 *
 * @param json whether the messages will be sent as JSON.
 */
export async function* exportMessages(
  read: (query: ScanQuery) => AsyncIterable<Page<StoredEvent>>,
  query: SearchQuery,
  { currentVisibility }: Pick<Viewer, "currentVisibility">,
  json: boolean,
): AsyncGenerator<MessageInitShape<typeof ExportEventsResponseSchema>> {
  let rest: ScanQuery = query;
  restart: for (;;) {
    for await (const { events, next } of partsOf(read(rest), json)) {
      const visibility = await currentVisibility();
      if (visibility !== rest.visibility) {
        rest = { ...rest, visibility };
        continue restart;
      }
      rest = { ...rest, after: next.after, hint: next.hint };
      yield { events: events.map((event) => shownTo(query, event)), ...query.continueAt(next) };
    }
    return;
  }
}

/**
 * Packs each batch of events into as few messages as possible. A message exceeds {@link MESSAGE_BYTES} only for a
 * single event or to keep those at one cursor together. Only one that reports a scan's progress can be empty.
 */
async function* partsOf(batches: AsyncIterable<Page<StoredEvent>>, json: boolean): AsyncGenerator<Part> {
  const continueAfter = (event: StoredEvent) => ({ after: cursorOf(event), isPartial: false });
  for await (const batch of batches) {
    let events: Event[] = [];
    let bytes = 0;
    let last: StoredEvent | undefined;
    for (const event of batch.events) {
      const message = toEventMessage(viewOf(event), json);
      const size = toBinary(EventSchema, message).byteLength;
      const isFull = bytes + size > MESSAGE_BYTES || events.length >= MESSAGE_EVENTS;
      if (last !== undefined && isFull && !isSameCursor(last, event)) {
        yield { events, next: continueAfter(last) };
        [events, bytes] = [[], 0];
      }
      events.push(message);
      bytes += size;
      last = event;
    }
    if (batch.next !== undefined) yield { events, next: batch.next };
    else if (last !== undefined) yield { events, next: continueAfter(last) };
  }
}
