import { restrictFilter } from "#core/filter/restrict.ts";
import { type Filter } from "#core/filter/tree.ts";
import { mayMatchRemoved } from "#core/retention/parts.ts";
import { type LogFloor, type LogFloors } from "#core/store/log.ts";
import { type Visibility } from "#core/tenants/visibility.ts";

import { furthest } from "./offsets.ts";

/** The events that a tail sends. */
export interface TailedEvents {
  readonly filter: Filter | undefined;
  readonly visibility: Visibility;
}

/** How far retention has removed events that a tail might have sent. */
export function floorFor(floors: LogFloors, { filter, visibility }: TailedEvents): LogFloor {
  let { offsets, receiveTime } = floors;
  for (const short of floors.short) {
    if (!mayMatchRemoved(restrictFilter(filter, visibility), short)) continue;
    offsets = furthest(offsets, short.offsets);
    receiveTime = Math.max(receiveTime ?? -Infinity, short.receiveTime!);
  }
  return { offsets, receiveTime };
}
