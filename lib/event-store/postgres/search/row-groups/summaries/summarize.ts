import { examine, type ExaminedEvent } from "#core/filter/examine.ts";
import { type SearchQuery } from "#core/store/search.ts";
import { QueryTimeoutError } from "#postgres/db/errors.ts";
import { type Database } from "#postgres/db/pool.ts";
import { forEachInTurns } from "#runtime/in-turns.ts";

import { type RowGroup } from "../../../../row-groups/group.ts";
import { type MatchQuery, partsOfFilter, readMatches } from "../../../../row-groups/matches/matches.ts";
import { type RowIndexes } from "../../../../row-groups/row-indexes.ts";
import { type StoreStatistics } from "../../planner/statistics.ts";
import { estimateSaving, MATCH_COSTS } from "../costs.ts";
import { MAX_UNGROUPED_OFFSETS } from "../list.ts";
import { createGroupSource } from "../source.ts";

/** Listing the groups takes about this many µs. */
const STARTUP_COST = 3_000;
/** If the columns cannot answer for more events than this, PostgreSQL counts them faster than the server scans them. */
const MAX_SCANNED_EVENTS = 10_000;

/** Counts matches, which come as rows of groups or as whole events. */
export interface Summary extends Pick<MatchQuery, "parts" | "alsoWanted"> {
  addRows(group: RowGroup, rows: RowIndexes): void;
  addEvent(event: ExaminedEvent): void;
  /** Whether further matches would change nothing. */
  isDone(): boolean;
}

/** Reading the groups has taken longer than one statement may. What was loaded stays cached, so the next call gets further. */
export class SummaryTimeoutError extends QueryTimeoutError {}

/** Whether row groups should summarize a filter's matches faster than SQL. */
export function areGroupsFaster(query: SearchQuery, statistics: StoreStatistics): boolean {
  return estimateSaving(query, MATCH_COSTS.counted, statistics) > STARTUP_COST;
}

/**
 * Adds each match once to a summary. Returns false if the row groups cannot serve the query, which leaves the summary
 * incomplete.
 *
 * @throws SummaryTimeoutError if it takes longer than the pool's statement timeout, or QueryTimeoutError if one statement does.
 */
export async function summarizeGroups(
  db: Database,
  { filter, now }: SearchQuery,
  summary: Summary,
  signal: AbortSignal | undefined,
): Promise<boolean> {
  if (partsOfFilter({ filter, now }) === undefined) return false;
  const deadline = performance.now() + db.statementTimeoutMs;
  const checkTime = (): void => {
    if (performance.now() > deadline) throw new SummaryTimeoutError(undefined);
  };
  const { parts, alsoWanted } = summary;
  const source = createGroupSource(db, { filter, now }, { maxUngrouped: MAX_UNGROUPED_OFFSETS, signal });
  let scannedEvents = 0;
  for await (const step of readMatches(source, { filter, now, parts, alsoWanted }, signal)) {
    checkTime();
    if (step.kind === "lost") return false;
    if (step.kind === "rows") {
      await forEachInTurns(step.matches, signal, ({ group, rows }) => summary.addRows(group, rows));
    } else {
      scannedEvents += step.events;
      if (scannedEvents > MAX_SCANNED_EVENTS) return false;
      for (const ranges of step.scans) {
        for await (const { events } of source.scan(ranges)) {
          checkTime();
          await forEachInTurns(events, signal, (event) => summary.addEvent(examine(event)));
        }
      }
    }
    if (summary.isDone()) break;
  }
  return true;
}

/**
 * Counts the matches up to `limit`; undefined if the row groups cannot serve the query.
 *
 * @throws QueryTimeoutError as {@link summarizeGroups} does.
 */
export async function countInGroups(
  db: Database,
  query: SearchQuery & { readonly limit: number },
  signal: AbortSignal | undefined,
): Promise<number | undefined> {
  let count = 0;
  const summary: Summary = {
    parts: [],
    addRows: (_, rows) => void (count += rows.length),
    addEvent: () => void (count += 1),
    isDone: () => count >= query.limit,
  };
  return (await summarizeGroups(db, query, summary, signal)) ? Math.min(count, query.limit) : undefined;
}
