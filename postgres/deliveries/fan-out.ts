import { type StoredEvent } from "#core/event.ts";
import { examine } from "#core/filter/examine.ts";
import { type Matcher } from "#core/subscriptions/matcher.ts";
import { isPush } from "#core/subscriptions/subscription.ts";

import { type Database } from "../db/pool.ts";
import { type Tx } from "../db/tx.ts";
import { type CreatedDelivery, createDeliveries, type Match } from "./create.ts";
import { lockRecipients, type Recipient } from "../subscriptions/recipients.ts";
import { wakeQueues } from "../subscriptions/wakeups.ts";

/** A scheduler in the process that stores events. It gets new deliveries without a notification or a read. */
export interface LocalScheduler {
  /** Called before the commit, so that none of its own reads can find these deliveries first. */
  expect(created: readonly CreatedDelivery[]): Handover;
}

/** Deliveries that a {@link LocalScheduler} expects. */
export interface Handover {
  /** They are committed, and these webhooks got deliveries, expected or not. Returns those that other workers send. */
  complete(webhooks: ReadonlySet<number>): Iterable<number>;
  /** They may or may not have been committed. */
  cancel(): void;
}

/** The deliveries of one transaction. Dispose of it once the transaction has ended. */
export interface FanOut extends Disposable {
  /**
   * Creates the deliveries of newly inserted events, in the transaction that inserts them (invariant 14 in
   * docs/architecture.md). Call it last: changes to the subscriptions that they could match wait from here until the commit.
   */
  create(tx: Tx, events: readonly StoredEvent[]): Promise<void>;
  /** Tells whoever delivers them. Call it after the commit. */
  committed(): void;
}

/** More deliveries than this are a backlog, which the scheduler reads at its own pace. */
const MAX_HANDOVER = 500;

/** See {@link FanOut}. */
export function beginFanOut(db: Pick<Database, "notifierOf">, scheduler: LocalScheduler | undefined): FanOut {
  const keys = { push: new Set<number>(), pull: new Set<number>() };
  let handover: Handover | undefined;

  // A generator, so that only one parsed payload and one statement's rows are in memory at a time.
  function* matches(match: Matcher<Recipient>, events: readonly StoredEvent[]): Generator<Match> {
    for (const stored of events) {
      const recipients = match(examine(stored));
      for (const { key, destination } of recipients) (isPush(destination) ? keys.push : keys.pull).add(key);
      yield { stored, recipients };
    }
  }

  return {
    async create(tx, events) {
      const matcher = events.length === 0 ? undefined : await lockRecipients(tx, events);
      if (matcher === undefined) return;
      const created = await createDeliveries(tx, matches(matcher, events), scheduler ? MAX_HANDOVER : 0);
      handover = scheduler?.expect(created);
    },
    committed() {
      wakeQueues(db, [...keys.pull, ...(handover?.complete(keys.push) ?? keys.push)]);
      handover = undefined;
    },
    [Symbol.dispose]: () => handover?.cancel(),
  };
}
