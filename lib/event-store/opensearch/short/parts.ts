import { type ShortRetention } from "#core/retention/rule.ts";
import { covers, matchesSource, overlaps } from "#core/retention/sources.ts";
import { periodOfSize, preparedSpan } from "#core/store/periods.ts";
import { DAY_MS } from "#core/time-units.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type Tx } from "#postgres/db/tx.ts";
import { endShortPart, recordShortExpiry } from "#postgres/retention/short-parts.ts";
import { raiseMinimumVersion } from "#postgres/schema/minimum-version.ts";

import { type DayRange, listIndices } from "../catalog/indices.ts";
import {
  changeRoutes,
  dropPart,
  insertPart,
  listParts,
  listReservations,
  type Part,
  reserveLong,
} from "../catalog/routes.ts";
import { type Cluster } from "../cluster.ts";
import { assertRoomFor } from "../diagnose-limits.ts";
import { hasDay, shareDays } from "../index-ranges.ts";
import { readClusterIndices } from "../marks.ts";
import { findOccupiedDays, isUsed } from "./recovery.ts";

// Keeps the parts in line with the confirmed rule. As on PostgreSQL, they reach from this month to the third after it, and each
// lies within one month. If /api is listed on 10 January, and has events on 9, 10 and 20 January, its parts are:
//
//   1 to 8 January, 11 to 19 January, 21 to 31 January, February, March, April
//
// A part costs nothing until an event needs one of its indices.

/**
 * Gives each pattern of a rule parts for the days that are free. Returns false, and adds none, while Weir 0.14 is running.
 *
 * @throws OperatorError if the cluster has no room for the rule's indices.
 */
export async function addParts(
  cluster: Cluster,
  db: Database,
  rule: ShortRetention,
  now: number,
): Promise<boolean> {
  const days = {
    firstDay: periodOfSize(now, "month").from / DAY_MS,
    endDay: preparedSpan(undefined, now).before / DAY_MS,
  };
  const lacking: string[] = [];
  for (const pattern of rule.sources)
    if ((await listFree(db.pool, pattern, days)).length > 0) lacking.push(pattern);
  if (lacking.length === 0) return true;
  if (!(await raiseMinimumVersion(db))) return false;
  await assertRoomFor(cluster, db, rule);
  const found = await readClusterIndices(cluster, db.pool);
  for (const pattern of lacking) {
    // Weir 0.14 reserves nothing, and a backup lacks the later reservations.
    const occupied = await findOccupiedDays(cluster, found, { ...days, pattern });
    await changeRoutes(db, async (tx) => {
      await reserveLong(
        tx,
        occupied.map((day) => ({ source: pattern, day })),
      );
      for (const range of await listFree(tx, pattern, days)) await insertPart(tx, pattern, range);
    });
  }
  return true;
}

/** Lists the runs of days on which no source of a pattern has a part or a reservation. None reaches into the next month. */
async function listFree(
  db: Pick<Tx, "query">,
  pattern: string,
  days: DayRange,
): Promise<readonly DayRange[]> {
  const parts = (await listParts(db)).filter((part) => overlaps(part.pattern, pattern));
  const reservations = await listReservations(db, days);
  const runs: DayRange[] = [];
  for (let day = days.firstDay; day < days.endDay; day++) {
    const sources = reservations.get(day);
    const isReserved = sources === null || sources?.some((source) => matchesSource(pattern, source));
    if (isReserved || parts.some((part) => hasDay(part, day))) continue;
    const continuesRun = runs.at(-1)?.endDay === day && new Date(day * DAY_MS).getUTCDate() > 1;
    const firstDay = continuesRun ? runs.pop()!.firstDay : day;
    runs.push({ firstDay, endDay: day + 1 });
  }
  return runs;
}

/** Ends the live parts of all other patterns after the last day that they have used, so that they get no further indices. */
export async function endOtherParts(db: Database, sources: readonly string[]): Promise<void> {
  if ((await listEnding(db.pool, sources)).length === 0) return;
  await changeRoutes(db, async (tx) => {
    for (const { id, endDay } of await listEnding(tx, sources)) await endShortPart(tx, id, endDay * DAY_MS);
  });
}

/** Lists the parts that must end sooner, each with its new end. */
async function listEnding(db: Pick<Tx, "query">, sources: readonly string[]): Promise<readonly Part[]> {
  const others = (await listParts(db)).filter(({ isLive, pattern }) => isLive && !sources.includes(pattern));
  const indices = await listIndices(db);
  return others.flatMap((part) => {
    const own = indices.filter((index) => index.pattern === part.pattern && shareDays(index, part));
    const endDay = Math.max(part.unexpiredDay ?? part.firstDay, ...own.map((index) => index.endDay));
    return endDay < part.endDay ? { ...part, endDay } : [];
  });
}

/**
 * Records that the parts that a rule covers have expired up to a day, also where they had no events. It drops those that
 * have expired whole and have no index left. Their sources then have the long retention on those days.
 */
export async function expireParts(
  db: Database,
  sources: readonly string[],
  firstKeptDay: number,
): Promise<void> {
  await changeRoutes(db, async (tx) => {
    for (const part of await listParts(tx)) {
      const isCovered = part.isLive && sources.some((each) => covers(each, part.pattern));
      if (!isCovered || part.firstDay >= firstKeptDay) continue;
      if (part.endDay <= firstKeptDay && !(await isUsed(tx, part))) await dropPart(tx, part.id);
      else await recordShortExpiry(tx, part.id, Math.min(firstKeptDay, part.endDay) * DAY_MS);
    }
  });
}
