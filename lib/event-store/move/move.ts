import { setTimeout as sleep } from "node:timers/promises";

import { StoreTimeoutError, StoreUnavailableError } from "#core/store/store.ts";
import { isLockTimeout, isTransientReadError } from "#postgres/db/errors.ts";
import { type Database } from "#postgres/db/pool.ts";
import { transaction } from "#postgres/db/tx.ts";
import {
  attachPartsToTables,
  detachPartsFromTables,
  listShortParts,
} from "#postgres/retention/short-parts.ts";
import { weirCommand } from "#runtime/installation.ts";
import { OperatorError } from "#runtime/service.ts";

import { MissingIndexError } from "../opensearch/errors.ts";
import { finishRemovals, readAliases, recordExistingIndices } from "../opensearch/indices.ts";
import { assertOwn, readClusterIndices } from "../opensearch/marks.ts";
import { recordShortIndices, shutOutOlderProcesses } from "../opensearch/short/recovery.ts";
import { beginRemoval, listIndices } from "../opensearch/catalog/indices.ts";
import { switchToOpenSearch } from "../installation.ts";
import {
  blockChanges,
  deleteMove,
  forgetCopied,
  insertMove,
  listUnappliedErasures,
  readMove,
} from "../opensearch/catalog/move.ts";
import { formatCount, type MoveContext, oldStore, SHORT_WAITS } from "./context.ts";
import { applyErasures, copyStored } from "./copy.ts";
import { verifyDays, verifyKept, verifyTotal } from "./verify.ts";

// PostgreSQL stays the store, and decides what is a duplicate, until one transaction switches. So a move can stop anywhere.
//
//   no move ──▶ copying ──▶ switched ──▶ no move
//      ▲           │                 clean
//      └─ cancel ──┘

/** A pass over this few offsets is quick, so that little is left to copy while storing waits. */
const CAUGHT_UP_OFFSETS = 10_000n;
/** If the process freezes during the switch, storing continues after this long. */
const MAX_SWITCH_MS = 60_000;
const PROGRESS_MS = 5_000;
const RETRY_MS = 2_000;
const MAX_OUTAGE_MS = 300_000;

/** Starts or continues the move until the copy is verified and nearly up to date. */
export async function copyAndVerify(context: MoveContext, estimate: number): Promise<void> {
  const { db, cluster, say } = context;
  await withRetries(context, async () => {
    assertOwn(await readClusterIndices(cluster, db.pool));
    if ((await readMove(db.pool)) !== undefined) return finishRemovals(cluster, db);
    if ((await listShortParts(db)).some(({ isDropped }) => !isDropped)) await shutOutOlderProcesses(db);
    await transaction(
      db,
      async (tx) => {
        await oldStore.suspendRetention(tx);
        await detachPartsFromTables(tx);
        await insertMove(tx, cluster.config.indexPrefix);
      },
      SHORT_WAITS,
    );
  });
  await withRetries(context, (onProgress) => catchUp(context, estimate, onProgress));
  const isDue = createThrottle();
  await withRetries(context, async () => {
    await verifyDays(context, (day) => isDue() && say(`Verifying ${day}`));
    say(`Verified ${formatCount(await verifyTotal(context))} events.`);
  });
}

/** Copies the rest, and makes OpenSearch the installation's store. */
export async function switchStores(context: MoveContext, estimate: number): Promise<void> {
  const { db, say, signal } = context;
  const isDue = createThrottle();
  await withRetries(context, async (onProgress) => {
    // An attempt may have committed although it failed.
    while (!(await readMove(db.pool))!.isSwitched) {
      await catchUp(context, estimate, onProgress);
      const [erasure] = await listUnappliedErasures(db.pool);
      if (erasure === undefined) await trySwitch(context);
      else {
        if (isDue()) say(`Waiting for erasures/${erasure.id}. See \`${weirCommand("erasures")}\`.`);
        await sleep(RETRY_MS, undefined, { signal });
      }
    }
  });
}

async function catchUp(context: MoveContext, estimate: number, onProgress: () => void): Promise<void> {
  const isDue = createThrottle();
  const between = async (): Promise<void> => {
    onProgress();
    await applyErasures(context);
    if (!isDue()) return;
    const { copied } = (await readMove(context.db.pool))!;
    const of = copied < estimate ? ` of about ${formatCount(estimate)}` : "";
    context.say(`Copied ${formatCount(copied)}${of} events`);
  };
  for (let previous: bigint | undefined; ;) {
    await applyErasures(context);
    const offsets = await copyStored(context, between);
    if (offsets <= CAUGHT_UP_OFFSETS) return;
    if (previous !== undefined && offsets > previous)
      context.say(
        `Events arrive faster than they are copied. To let the move catch up, pause the persist workers: see \`${weirCommand("consumers")}\`.`,
      );
    previous = offsets;
  }
}

/** Switches, unless an erasure has started. */
function trySwitch(context: MoveContext): Promise<void> {
  return transaction(
    context.db,
    async (tx) => {
      await blockChanges(tx, MAX_SWITCH_MS);
      if ((await listUnappliedErasures(tx)).length > 0) return;
      await copyStored(context);
      await verifyTotal(context);
      await switchToOpenSearch(tx, context.cluster.config);
      await oldStore.hideEvents(tx);
      await oldStore.resumeRetention(tx);
    },
    SHORT_WAITS,
  );
}

/** Deletes the copy of a move that has not switched. */
export async function cancelMove({ db, cluster }: MoveContext): Promise<void> {
  await recordExistingIndices(cluster, db);
  await recordShortIndices(cluster, db);
  const aliases = await readAliases(cluster);
  // If the command is interrupted after this, the move starts from the beginning.
  await transaction(db, async (tx) => {
    await oldStore.markNothingCopied(tx);
    await forgetCopied(tx);
    for (const { id, name } of await listIndices(tx))
      await beginRemoval(tx, { id, name, index: aliases.get(name) ?? name, drop: true });
  });
  await finishRemovals(cluster, db);
  await transaction(
    db,
    async (tx) => {
      await oldStore.resumeRetention(tx);
      await attachPartsToTables(tx);
      await deleteMove(tx);
    },
    SHORT_WAITS,
  );
}

/** Checks, after the switch, that OpenSearch still has what was moved. */
export function verifyAgain(context: MoveContext): Promise<void> {
  const isDue = createThrottle();
  return verifyKept(context, (day) => isDue() && context.say(`Verifying ${day}`));
}

/** Deletes PostgreSQL's copy of the events, after the switch. */
export function cleanUp(db: Database): Promise<void> {
  return transaction(
    db,
    async (tx) => {
      await oldStore.deleteHiddenEvents(tx);
      await deleteMove(tx);
    },
    SHORT_WAITS,
  );
}

/** Retries outages, overload and lock conflicts, until they have prevented all progress for a long time. */
async function withRetries<T>(
  { say, signal }: MoveContext,
  work: (onProgress: () => void) => Promise<T>,
): Promise<T> {
  let failingSince: number | undefined;
  for (;;) {
    try {
      return await work(() => (failingSince = undefined));
    } catch (error) {
      signal.throwIfAborted();
      if (error instanceof MissingIndexError) {
        throw new OperatorError(
          `OpenSearch lacks an index of the move. Check WEIR_OPENSEARCH_URL, or run \`${weirCommand("store cancel")}\` and start again.`,
        );
      }
      failingSince ??= performance.now();
      if (!isTransient(error) || performance.now() - failingSince > MAX_OUTAGE_MS) throw error;
      say(`Retrying: ${error.message}`);
      await sleep(RETRY_MS, undefined, { signal });
    }
  }
}

function isTransient(error: unknown): error is Error {
  return (
    error instanceof StoreUnavailableError ||
    error instanceof StoreTimeoutError ||
    isLockTimeout(error) ||
    isTransientReadError(error)
  );
}

/** Returns a function that is true at first, and then at intervals. */
function createThrottle(): () => boolean {
  let last = -Infinity;
  return () => {
    const isDue = performance.now() - last >= PROGRESS_MS;
    if (isDue) last = performance.now();
    return isDue;
  };
}
