import { matchesSource } from "#core/retention/sources.ts";
import { type Database } from "#postgres/db/pool.ts";

import { type IndexRow, isShort, type ShortIndex } from "../catalog/indices.ts";
import {
  changeRoutes,
  listParts,
  readRoutes,
  reserveLong,
  type SourceDay,
  takeDayFrom,
} from "../catalog/routes.ts";
import { type Cluster } from "../cluster.ts";
import { ClusterUnavailableError } from "../errors.ts";
import { dayOf, hasDay, indexOfKey, type Layout, planShortIndex, type RoutingKey } from "../index-ranges.ts";
import { createAliasedIndex, ensureIndices, finishRemovals } from "../indices.ts";
import { assertOwn, readClusterIndices } from "../marks.ts";
import { addIfInPart, findOccupiedDays, isPartOf, isUsed, recordShortIndices } from "./recovery.ts";

// OpenSearch finds a duplicate only within one index, so all events of a source and a day must have the same index. Whichever of
// two rows PostgreSQL gets first decides, before any document is written:
//
//   a live part for the source and day   written by parts.ts    The events go to the part's short index for that day.
//   a reservation for them               written by this file   The events go to the long index, and no part can begin there.
//
// So a worker's choice stays right however long it takes to write, and no clock has a say. A part loses a day only while that
// day has no short index. A short index is listed only while its part has the day, and is written only once it is listed.
//
// A backup lacks the later rows of both kinds. The first event that needs such a row therefore asks the cluster (recovery.ts).

/** A round adds what is missing, and the next one finds it. More are needed only if the routes change meanwhile. */
const MAX_ROUNDS = 10;

/**
 * Returns all indices, after giving each of these keys the one that `indexOfKey` finds for it. Call it before every write of
 * a new document.
 *
 * @throws OperatorError if it needs a new index, and the cluster has one that it cannot use.
 */
export async function routeKeys(
  cluster: Cluster,
  db: Database,
  layout: Layout,
  keys: readonly RoutingKey[],
): Promise<readonly IndexRow[]> {
  if (keys.length === 0) return [];
  const distinct = new Map(keys.map((key) => [`${dayOf(key.occurredAt)} ${key.source}`, key]));
  const days = new Set(distinct.values().map(({ occurredAt }) => dayOf(occurredAt)));
  for (let round = 0; round < MAX_ROUNDS; round++) {
    // The day of a short index has a long one too, with which it expires if its sources leave the rule.
    const indices = await ensureIndices(cluster, db, layout, days);
    const wanted = [...distinct.values()]
      .filter((key) => !isShort(indexOfKey(indices, key)!))
      .map(({ source, occurredAt }) => ({ source, day: dayOf(occurredAt) }));
    const { missing, unreserved } = await findUndecided(db, layout, wanted);
    if (missing.length + unreserved.length === 0) return indices;
    if (await recordShortIndices(cluster, db)) continue;
    for (const index of missing) await createShortIndex(cluster, db, index);
    await reserveLong(db.pool, unreserved);
  }
  throw new ClusterUnavailableError("The indices of the short retention keep changing.");
}

/** Returns the short indices and the reservations that some events need, which have no short index yet. */
async function findUndecided(
  db: Database,
  { prefix }: Layout,
  wanted: readonly SourceDay[],
): Promise<{ readonly missing: readonly ShortIndex[]; readonly unreserved: readonly SourceDay[] }> {
  if (wanted.length === 0) return { missing: [], unreserved: [] };
  const { parts, reserved } = await readRoutes(db.pool, wanted);
  const missing = new Map<string, ShortIndex>();
  const unreserved: SourceDay[] = [];
  for (const each of wanted) {
    const part = parts.find((other) => hasDay(other, each.day) && matchesSource(other.pattern, each.source));
    if (part !== undefined)
      missing.set(`${each.day} ${part.pattern}`, planShortIndex(prefix, part.pattern, each.day));
    else if (!reserved.has(each)) unreserved.push(each);
  }
  return { missing: [...missing.values()], unreserved };
}

async function createShortIndex(cluster: Cluster, db: Database, index: ShortIndex): Promise<void> {
  // A late event can need the name of an index that is being removed.
  await finishRemovals(cluster, db);
  const found = await readClusterIndices(cluster, db.pool);
  assertOwn(found.filter(({ owner }) => owner === "foreign"));
  if ((await findOccupiedDays(cluster, found, index)).length > 0) return giveUpDay(db, index);
  await createAliasedIndex(cluster, db, index);
  await addIfInPart(db, index);
}

/** After a restore, a part can have a day that it had lost since the backup, and whose events are in the long index. */
function giveUpDay(db: Database, index: ShortIndex): Promise<void> {
  return changeRoutes(db, async (tx) => {
    const part = (await listParts(tx)).find((each) => isPartOf(each, index));
    if (part === undefined || (await isUsed(tx, index))) return;
    await takeDayFrom(tx, part.id, index.firstDay);
    await reserveLong(tx, [{ source: index.pattern, day: index.firstDay }]);
  });
}
