import { setImmediate } from "node:timers/promises";
import { create, toBinary, type UnknownField } from "@bufbuild/protobuf";
import { BinaryWriter, WireType } from "@bufbuild/protobuf/wire";
import { NullValue, type Value, ValueSchema } from "@bufbuild/protobuf/wkt";
import { type Aggregation } from "#core/aggregate/aggregation.ts";
import { checkLimit } from "#core/aggregate/limits.ts";
import { describeGroup, type Totals } from "#core/aggregate/result.ts";
import { type StoredEvent } from "#core/event.ts";
import { examine } from "#core/filter/examine.ts";
import { type Cursor, cursorOf } from "#core/store/search.ts";
import { EventSchema } from "#gen/weir/v1/event_pb.ts";
import { type AggregateGroup, AggregateGroupSchema, AggregateResultSchema } from "#gen/weir/v1/search_pb.ts";
import { forEachInTurns } from "#runtime/in-turns.ts";
import { shownTo, toEventMessage, viewOf } from "../rpc/mappers.ts";
import { type Viewer } from "../tenants/viewer.ts";
import { timeRead, type WorkMeter } from "../tenants/work.ts";

/** The context of {@link toChunks}. */
export interface GroupsContext {
  /** Reads the matching, visible events at some cursors. */
  readonly eventsAt: (cursors: readonly Cursor[]) => AsyncIterable<readonly StoredEvent[]>;
  readonly viewer: Pick<Viewer, "isOperator">;
  /** Whether the messages will be sent as JSON. */
  readonly json: boolean;
  readonly work: WorkMeter;
  readonly signal: AbortSignal;
}

/** Consecutive groups of a result. */
export interface Chunk {
  readonly groups: readonly AggregateGroup[];
  /** At least their size in protobuf. */
  readonly bytes: number;
}

/** More than a group's counts, tags and lengths take. */
const GROUP_BYTES = 100;
/** Encoding a chunk takes a few milliseconds. A chunk of one group can have more bytes. */
const CHUNK = { groups: 256, bytes: 1024 * 1024 };

/**
 * Yields the messages of some groups in order, with their latest events if the plan has `latest`. It reads a chunk's events
 * only when that chunk is asked for.
 *
 * @throws AggregateLimitError as soon as the messages are too large together.
 */
export async function* toChunks(
  aggregation: Aggregation,
  groups: readonly number[],
  context: GroupsContext,
): AsyncGenerator<Chunk> {
  let size = CHUNK.groups;
  let bytes = 0;
  let start = 0;
  while (start < groups.length) {
    const some = groups.slice(start, start + size);
    const chunk = await toChunk(aggregation, some, context);
    if (chunk === undefined) {
      size = Math.ceil(some.length / 4);
      continue;
    }
    bytes += chunk.bytes;
    checkLimit(aggregation.plan.limit === undefined ? "resultWithoutLimit" : "result", bytes);
    yield chunk;
    start += some.length;
    if (chunk.bytes < CHUNK.bytes / 4) size = Math.min(2 * size, CHUNK.groups);
  }
}

/** Returns undefined as soon as the groups turn out to be too large for one chunk. */
async function toChunk(
  aggregation: Aggregation,
  groups: readonly number[],
  { eventsAt, viewer, json, work, signal }: GroupsContext,
): Promise<Chunk | undefined> {
  const messages: AggregateGroup[] = [];
  let bytes = 0;
  const isTooLarge = (): boolean => bytes > CHUNK.bytes && groups.length > 1;
  // A chunk can be too short to pause, and sending it may not pause either.
  await setImmediate();
  {
    using _ = timeRead(work);
    await forEachInTurns(groups, signal, (group) => {
      const totals = describeGroup(aggregation, group);
      const { key, filter, sum, avg, min, max, percentiles = {} } = totals;
      const texts = [...key, filter, sum, avg, min, max, ...Object.entries(percentiles).flat()];
      bytes += GROUP_BYTES + Buffer.byteLength(texts.join(""));
      messages.push(
        create(AggregateGroupSchema, { ...toTotalsFields(totals), key: key.map(toValue), filter }),
      );
    });
  }
  if (isTooLarge()) return undefined;
  if (!aggregation.plan.latest) return { groups: messages, bytes };

  const cursors = groups.map((group) => aggregation.groups.latestOf(group));
  const indexesAt = Map.groupBy(cursors.keys(), (index) => textOf(cursors[index]!));
  for await (const events of eventsAt(cursors)) {
    await forEachInTurns(events, signal, (stored) => {
      const event = examine(stored);
      // Events of different logs can share a cursor, and an erasure can have moved the event to another group.
      const index = indexesAt
        .get(textOf(cursorOf(stored)))
        ?.find((each) => aggregation.isInGroup(event, groups[each]!));
      if (index === undefined) return;
      const latest = shownTo(viewer, toEventMessage(viewOf(stored), json));
      bytes += toBinary(EventSchema, latest).byteLength;
      messages[index]!.latest = latest;
    });
    if (isTooLarge()) return undefined;
  }
  return { groups: messages, bytes };
}

/**
 * Encodes a group as an element of a result's `groups`. Encoding 10,000 groups at once would block the thread, whereas
 * Protobuf only copies the unknown fields of a message. JSON leaves them out.
 */
export function toEncodedField(group: AggregateGroup): UnknownField {
  const data = new BinaryWriter().bytes(toBinary(AggregateGroupSchema, group)).finish();
  return { no: AggregateResultSchema.field.groups.number, wireType: WireType.LengthDelimited, data };
}

/** The fields that a group's message and the result have in common. */
export type TotalsFields = Omit<AggregateGroup, "$typeName" | "$unknown" | "key" | "filter" | "latest">;

/** Converts the totals of a group or a result. */
export function toTotalsFields(totals: Totals): TotalsFields {
  const { count, missing, notNumbers, erased, sum, avg, min, max, percentiles = {}, distinct } = totals;
  return {
    count: BigInt(count),
    missing: BigInt(missing),
    notNumbers: BigInt(notNumbers),
    erased: BigInt(erased),
    sum,
    avg,
    min,
    max,
    percentiles,
    distinct: distinct === undefined ? undefined : BigInt(distinct),
  };
}

function toValue(key: string | null): Value {
  return create(ValueSchema, {
    kind:
      key === null ? { case: "nullValue", value: NullValue.NULL_VALUE } : { case: "stringValue", value: key },
  });
}

function textOf({ occurredAt, partition, offset }: Cursor): string {
  return `${occurredAt} ${partition} ${offset}`;
}
