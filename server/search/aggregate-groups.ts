import { create, toBinary } from "@bufbuild/protobuf";
import { NullValue, type Value, ValueSchema } from "@bufbuild/protobuf/wkt";
import { type Aggregation } from "#core/aggregate/aggregation.ts";
import { AggregateLimitError, MAX_RESULT_BYTES } from "#core/aggregate/limits.ts";
import { describeGroup, sortedGroups, type Totals } from "#core/aggregate/result.ts";
import { type StoredEvent } from "#core/event.ts";
import { examine } from "#core/filter/examine.ts";
import { type Cursor, cursorOf } from "#core/store/search.ts";
import { EventSchema } from "#gen/weir/v1/event_pb.ts";
import { type AggregateGroup, AggregateGroupSchema } from "#gen/weir/v1/search_pb.ts";
import { forEachInTurns } from "#runtime/in-turns.ts";
import { shownTo, toEventMessage, viewOf } from "../rpc/mappers.ts";
import { type Viewer } from "../tenants/viewer.ts";
import { type WorkMeter } from "../tenants/work.ts";

/** The context of {@link toGroupMessages}. */
export interface GroupsContext {
  /** Reads the matching, visible events at some cursors. */
  readonly eventsAt: (cursors: readonly Cursor[]) => AsyncIterable<readonly StoredEvent[]>;
  readonly viewer: Pick<Viewer, "isOperator">;
  /** Whether the messages will be sent as JSON. */
  readonly json: boolean;
  readonly work: WorkMeter;
  readonly signal: AbortSignal;
}

/** More than a group's counts, tags and lengths take. */
const GROUP_BYTES = 100;

/**
 * Returns a result's groups in order, with their latest events if the plan has `latest`. `isWhole` is false if one of
 * those events is erased or gone.
 *
 * @throws AggregateLimitError as soon as the messages are too large.
 */
export async function toGroupMessages(
  aggregation: Aggregation,
  { eventsAt, viewer, json, work, signal }: GroupsContext,
): Promise<{ readonly groups: AggregateGroup[]; readonly isWhole: boolean }> {
  let bytes = 0;
  const addBytes = (more: number): void => {
    bytes += more;
    if (bytes > MAX_RESULT_BYTES) throw new AggregateLimitError("RESULT_TOO_LARGE");
  };

  const startedAt = performance.now();
  const sorted = sortedGroups(aggregation);
  const groups: AggregateGroup[] = [];
  await forEachInTurns(sorted, signal, (group) => {
    const totals = describeGroup(aggregation, group);
    const { key, filter, sum, avg, min, max } = totals;
    addBytes(GROUP_BYTES + Buffer.byteLength([...key, filter, sum, avg, min, max].join("")));
    groups.push(create(AggregateGroupSchema, { ...totals, ...toCounts(totals), key: key.map(toValue) }));
  });
  work.record({ readMs: performance.now() - startedAt });
  if (!aggregation.plan.latest) return { groups, isWhole: true };

  const cursors = sorted.map(({ latest }) => latest);
  const indexesAt = Map.groupBy(cursors.keys(), (index) => textOf(cursors[index]!));
  for await (const events of eventsAt(cursors))
    await forEachInTurns(events, signal, (stored) => {
      const event = examine(stored);
      // Events of different logs can share a cursor, and an erasure can have moved the event to another group.
      const index = indexesAt
        .get(textOf(cursorOf(stored)))
        ?.find((each) =>
          sorted[each]!.keyIds.every((id, level) => aggregation.keys[level]!.isKeyOf(id, event)),
        );
      if (index === undefined) return;
      const latest = shownTo(viewer, toEventMessage(viewOf(stored), json));
      addBytes(toBinary(EventSchema, latest).byteLength);
      groups[index]!.latest = latest;
    });
  return { groups, isWhole: groups.every(({ latest }) => latest && latest.eraseTime === undefined) };
}

/** The counts of a group or a result, as a message has them. */
export function toCounts({
  count,
  missing,
  notNumbers,
  erased,
}: Totals): Pick<AggregateGroup, "count" | "missing" | "notNumbers" | "erased"> {
  return {
    count: BigInt(count),
    missing: BigInt(missing),
    notNumbers: BigInt(notNumbers),
    erased: BigInt(erased),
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
