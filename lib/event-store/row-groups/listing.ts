import { type StoredEvent } from "#core/event.ts";
import { type Page } from "#core/store/search.ts";
import { type Database } from "#postgres/db/pool.ts";

import { type TimeRange } from "../time-range.ts";
import { type Part } from "./group.ts";
import { type SerializedGroup } from "./stored-parts.ts";

/** What it takes to load a row group. */
export interface GroupToLoad {
  readonly id: string;
  readonly events: number;
  /** Set if the group is not stored. It tells its {@link GroupSource} where the events are. */
  readonly temporary?: object;
}

/** A row group, and the range of its events' times. */
export interface ListedGroup extends GroupToLoad, TimeRange {}

/** A range of time, and the groups that had its events at one moment. Each event outside `staleRanges` is in exactly one. */
export interface Listing extends TimeRange {
  /** Newest first. A group may also have events outside the requested range. */
  readonly groups: readonly ListedGroup[];
  /** The events at these times must be scanned, because the columns may give the wrong result for them (see matches/receive-times.ts). */
  readonly times: readonly number[];
  /** The events in these ranges must be scanned, because the groups may lack them or be outdated. */
  readonly staleRanges: readonly TimeRange[];
}

/** What one query needs from the store that has the events. */
export interface GroupSource {
  /** The database that has the stored groups, whichever store has their events. */
  readonly db: Database;
  /** Lists the groups of a range, or of its newest days if they are many. Undefined if the whole range must be scanned. */
  list(range: TimeRange): Promise<Listing | undefined>;
  /** Builds parts of the temporary groups that `list` has returned. It skips a group that it cannot build. */
  readTemporary?(groups: readonly GroupToLoad[], parts: readonly Part[]): Promise<readonly SerializedGroup[]>;
  /** Whether one scan of a whole range should be faster than its groups together with so many scans of parts of it. */
  isOneScanFaster?(range: TimeRange, scans: number): Promise<boolean>;
  /** Exports the query's matches within some ranges, newest first. The ranges are disjoint, and in that order too. */
  scan(ranges: readonly TimeRange[]): AsyncIterable<Page<StoredEvent>>;
}

/** A statement lists about this many groups, newest first. It lists more to complete the oldest day among them. */
export const LISTED_GROUPS = 2_000;

/** SQL: the columns of a stored {@link ListedGroup}. */
export const LISTED_COLUMNS: string = `id, events, ${quickMillisSql("first_time")} as "from", ${quickMillisSql("last_time")} + 1 as before`;

/** SQL, to follow `from`: the stored groups that may have events in a half-open range of time. */
export function groupsWithin(first: string, end: string): string {
  return `events.row_group where day > ${first} - interval '24 hours' and day < ${end} and last_time >= ${first} and first_time < ${end}`;
}

/** Like `millisSql` for an event's time, but without decimal arithmetic, which would take much of a listing's time. */
function quickMillisSql(timestamp: string): string {
  return `round(date_part('epoch', date_bin('1 millisecond', ${timestamp}, '2000-01-01Z')) * 1000)::int8`;
}
