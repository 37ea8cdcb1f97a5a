import { mayMatchKnown, type PartlyKnownEvents } from "#core/filter/partly-known.ts";
import { restrictFilter } from "#core/filter/restrict.ts";
import { createUnresolvedReader } from "#postgres/dead-letters/unresolved.ts";
import { shareRead } from "#runtime/shared-read.ts";

import { findLosses, hasLosses, readLogState } from "../accounting/losses.ts";
import { type ServerContext } from "../context.ts";
import { abortable } from "../http/deadlines.ts";
import { createWaitingReader } from "../outbox/waiting.ts";
import { type ReaderQuery } from "../retention/kept-since.ts";
import { type WaitForStoring } from "./wait-for-storing.ts";

// An aggregation looks for events in the order in which they travel, so that it sees one that moves on meanwhile in the next
// place. A replay takes a dead letter back to the log, so dead letters come twice:
//
//   outboxes  ->  dead letters  ->  the log, until it is stored  ->  dead letters  ->  losses  ->  the store

/** The events that are not in the store, although they may belong in a result. */
export interface Unstored {
  /** Whether events may be waiting in an outbox or in the log. They may be any events. */
  readonly storingBehind: boolean;
  /** Whether there are skipped or lost events that nobody has dealt with. They may be any events. */
  readonly mayBeLost: boolean;
  /** The unresolved dead letters, and the poisoned entries of outboxes. */
  readonly deadLetters: readonly PartlyKnownEvents[];
}

/**
 * Waits for storing, and finds what is still not stored. Call it before reading the store, because a rewind or a replay can
 * store an event after the read has passed its place.
 */
export type FindUnstored = (signal: AbortSignal) => Promise<Unstored>;

/** Creates a server's search for unstored events. Concurrent calls share their reads. */
export function createFindUnstored(context: ServerContext, waitForStoring: WaitForStoring): FindUnstored {
  const { adminDatabase: database, persist, outboxes } = context;
  const sources = { ...persist, database, admin: context.eventLog.admin };
  const outboxIds = [...outboxes.databases.keys()];
  // One caller's cancellation must not end a read that others share.
  const never = new AbortController().signal;
  const readOutboxes = createWaitingReader(database, outboxes);
  const readLetters = shareRead(createUnresolvedReader(database, persist));
  const readRecordedLosses = shareRead(() => findLosses(sources, never));
  const readAllLosses = shareRead(async () => findLosses(sources, never, await readLogState(sources)));

  async function find(signal: AbortSignal): Promise<Unstored> {
    const [waiting, earlier] = await Promise.all([readOutboxes(), readLetters()]);
    signal.throwIfAborted();
    const isStored = await waitForStoring(signal);
    // A loss that no worker has recorded yet keeps the wait from succeeding.
    const readLosses = isStored ? readRecordedLosses : readAllLosses;
    const [later, losses] = await Promise.all([readLetters(), readLosses()]);
    return {
      storingBehind: waiting.isBehind || !isStored,
      mayBeLost: hasLosses(losses, outboxIds),
      deadLetters: [...waiting.poisoned, ...earlier, ...(later === earlier ? [] : later)],
    };
  }

  return (signal) => abortable(find(signal), signal);
}

/** Whether a dead letter or poisoned entry may belong in a query's result. Those that the reader could not see do not count. */
export function mayLackDeadLetters(
  { deadLetters }: Unstored,
  { filter, visibility, now }: ReaderQuery,
): boolean {
  const visible = restrictFilter(filter, visibility);
  return deadLetters.some((events) => mayMatchKnown(visible, events, now));
}
