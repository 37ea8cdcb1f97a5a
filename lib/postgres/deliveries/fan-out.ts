import type pg from "pg";

import { type StoredEvent } from "#core/event.ts";
import { examine } from "#core/filter/examine.ts";
import { isOwnEvent } from "#core/own-events.ts";
import { type Matcher } from "#core/subscriptions/matcher.ts";
import { isPush } from "#core/subscriptions/subscription.ts";

import { type Statement } from "../db/pipeline.ts";
import { type Database } from "../db/pool.ts";
import { type Tx } from "../db/tx.ts";
import { beginCreating, type CreatedDelivery, type Match } from "./create.ts";
import { beginHandover, type ReservedWait } from "./pull/handover.ts";
import { type LockedRecipients, readRecipients, type Recipient } from "../subscriptions/recipients.ts";
import { noteMatches } from "../subscriptions/silence.ts";
import { wakePulls, wakeQueues } from "../subscriptions/wakeups.ts";

/** A scheduler in the process that stores events. It gets new deliveries without a notification or a read. */
export interface LocalScheduler {
  /** Called before deliveries for these webhooks are committed. */
  expect(webhooks: ReadonlySet<number>): OnCommit;
}

/**
 * Tells a {@link LocalScheduler} of the commit, and gives it the deliveries, or none if it must read them. Returns the
 * webhooks that other workers send.
 */
export type OnCommit = (created: readonly CreatedDelivery[]) => Iterable<number>;

/** The pulls that wait in the process that stores events. */
export interface LocalPulls {
  /** Called when a due delivery of this subscription has been committed, before its pulls are woken. */
  noteDue(key: number): void;
  /** Finds a wait that can take new deliveries of this subscription. */
  reserve(key: number): ReservedWait | undefined;
}

/** Who takes new deliveries in the process that stores events. */
export interface LocalReceivers {
  /** Absent if this process does not deliver. */
  readonly scheduler?: LocalScheduler | undefined;
  /** Absent if this process has no server. */
  readonly pulls?: LocalPulls | undefined;
}

/** Who is told of new deliveries. */
export interface FanOutContext extends LocalReceivers {
  readonly db: Pick<Database, "notifierOf">;
}

/** The deliveries of one transaction. */
export interface FanOut {
  /** Must run last before the commit. */
  readonly statements: readonly Statement[];
  /** Tells whoever delivers them. Call it after the commit, with the results of the statements. */
  committed(results: readonly pg.QueryResult[]): void;
  /** Call it instead if the transaction fails, or may have. */
  failed(): void;
}

/** More deliveries than this are a backlog, which the scheduler and the consumers read at their own pace. */
const MAX_HANDOVER = 500;

/**
 * Prepares the deliveries of new events, in the transaction that inserts them (invariant 14 in docs/internals/architecture.md).
 *
 * @param locked the result of `lockRecipients`. Changes to the subscriptions wait from that statement until the commit.
 */
export async function beginFanOut(
  tx: Tx,
  events: readonly StoredEvent[],
  locked: LockedRecipients,
  { db, scheduler, pulls }: FanOutContext,
): Promise<FanOut> {
  const webhooks = new Set<number>();
  const pulled = new Set<number>();
  /** By pull subscription, the events whose deliveries are due at once. It is incomplete beyond MAX_HANDOVER of them. */
  const due = new Map<number, StoredEvent[]>();
  let dueCount = 0;
  /** By subscription that watches for silence, when its latest event was accepted. */
  const lastMatches = new Map<number, number>();

  function notePulled({ key, delayMs }: Recipient, stored: StoredEvent): void {
    pulled.add(key);
    if (delayMs || ++dueCount > MAX_HANDOVER) return;
    if (!due.has(key)) due.set(key, []);
    due.get(key)!.push(stored);
  }

  // A generator, so that only one parsed payload and one statement's rows are in memory at a time.
  function* matches(match: Matcher<Recipient>): Generator<Match> {
    for (const stored of events) {
      const recipients = match(examine(stored));
      for (const recipient of recipients) {
        const { key, destination, expectEveryMs } = recipient;
        if (isPush(destination)) webhooks.add(key);
        else if (destination.kind === "pull") notePulled(recipient, stored);
        if (expectEveryMs && !isOwnEvent(stored))
          lastMatches.set(key, Math.max(stored.acceptTime, lastMatches.get(key) ?? 0));
      }
      yield { stored, recipients: recipients.filter(({ destination }) => destination.kind !== "none") };
    }
  }

  const matcher = await readRecipients(tx, events, locked);
  const insert = await beginCreating(tx, matcher ? matches(matcher) : [], scheduler ? MAX_HANDOVER : 0);
  const onCommit = scheduler?.expect(webhooks);
  const handover =
    pulls && dueCount <= MAX_HANDOVER ? beginHandover(due, (key) => pulls.reserve(key)) : undefined;
  return {
    statements: [
      ...insert.statements,
      ...(handover?.statements ?? []),
      ...(lastMatches.size > 0 ? [noteMatches(lastMatches)] : []),
    ],
    failed: () => handover?.failed(),
    committed(results) {
      for (const key of handover?.committed(results.slice(insert.statements.length)) ?? [])
        pulled.delete(key);
      for (const key of pulled) if (due.has(key)) pulls?.noteDue(key);
      wakePulls(db, pulled);
      wakeQueues(db, onCommit?.(insert.created(results)) ?? webhooks);
    },
  };
}
