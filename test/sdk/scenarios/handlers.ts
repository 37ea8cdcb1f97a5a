import type pg from "pg";

import { PostponeDelivery } from "../../../sdk/index.ts";
import { createOutbox, markAllHandled } from "../../../sdk/outbox.ts";
import { type HandlerName } from "./scenario.ts";
import { type Job, type Work } from "./work.ts";

// Handlers as users write them, the careless ones included. handlers.py has the same ones.

/** An event with its delivery. */
export interface Item extends Job {
  readonly delivery: { readonly signal: AbortSignal; readonly fail?: (error: unknown) => void };
}

/** A handler for `consume`. */
export type One = (item: Item) => unknown;

/** One of the three kinds of handler. */
export type Handler =
  | { readonly one: One }
  | { readonly byType: Readonly<Record<string, One>> }
  | { readonly batch: (items: Item[]) => unknown };

const asResult = (error: unknown): unknown => error;

/** Returns the handlers by name. `consumer` is the name under which they mark events. */
export function createHandlers(work: Work, consumer: string): Record<HandlerName, Handler> {
  const one = (item: Job): Promise<void> => work.do(item);
  const only =
    (...types: string[]): One =>
    (item) =>
      types.includes(item.event.type) ? one(item) : new Error("This is the wrong handler.");
  let requests = 0;

  async function loop(items: readonly Job[]): Promise<void> {
    for (const item of items) await one(item);
  }

  /** Works on each event, and returns those that failed. */
  async function failuresOf(items: Item[]): Promise<{ item: Item; error: unknown }[]> {
    const failures: { item: Item; error: unknown }[] = [];
    for (const item of items) await one(item).catch((error: unknown) => failures.push({ item, error }));
    return failures;
  }

  /** Marks the events in a transaction of its own, and returns the error of their work. */
  async function mark(items: Item[], afterError: "commit" | "rollback"): Promise<unknown> {
    const tx = await (work.library.client as pg.Pool).connect();
    try {
      await tx.query("begin");
      const events = items.map(({ event }) => event);
      const jobs = (await markAllHandled(tx, consumer, events)).map((event): Job => ({
        event,
        database: { tx, record: (effect) => createOutbox().record(tx, { ...effect, causedBy: event }) },
      }));
      const error = await loop(jobs).catch(asResult);
      await tx.query(error === undefined ? "commit" : afterError);
      return error;
    } finally {
      tx.release(true);
    }
  }

  return {
    one: { one: (item) => work.unrunQuery(item) ?? one(item) },
    oneReturningError: { one: (item) => one(item).catch(asResult) },
    oneObeyingSignal: {
      async one(item) {
        await work.sufferFault(item);
        if (!item.delivery.signal.aborted) await one(item);
      },
    },
    byType: { byType: { placed: only("placed"), paid: only("paid") } },
    byTypeOrAny: { byType: { placed: only("placed"), "*": only("paid", "lost") } },

    loop: { batch: loop },
    loopObeyingSignal: {
      async batch(items) {
        for (const item of items) {
          if (item.delivery.signal.aborted) break;
          await one(item);
        }
      },
    },
    bulk: { batch: (items) => work.do(...items) },
    bulkReturningError: { batch: (items) => work.do(...items).catch(asResult) },
    bulkBehindRateLimit: {
      async batch(items) {
        // Its API refuses every other request.
        if (requests++ % 2 === 0) throw new PostponeDelivery({ delayMs: 1_000, wholeBatch: true });
        await work.do(...items);
      },
    },
    map: { batch: (items) => items.map(one) },
    nestedMap: { batch: (items) => items.map((item) => [one(item)]) },
    all: { batch: (items) => Promise.all(items.map(one)) },
    allSettled: { batch: (items) => Promise.allSettled(items.map(one)) },
    listOfErrors: { batch: async (items) => (await failuresOf(items)).map(({ error }) => error) },
    batchItemFailures: {
      batch: async (items) => ({
        batchItemFailures: (await failuresOf(items)).map(({ item }) => ({ itemIdentifier: item.event.id })),
      }),
    },
    rowsWithStatus: {
      async batch(items) {
        await loop(items);
        return [{ status: "rejected" }, { id: 7, status: "rejected", reason: "No credit", error: "E17" }];
      },
    },
    failByName: {
      async batch(items) {
        for (const item of items) await one(item).catch(item.delivery.fail);
      },
    },
    failByNameAndThrow: {
      async batch(items) {
        for (const item of items)
          await one(item).catch((error: unknown) => {
            item.delivery.fail!(error);
            throw new Error("The rest was not tried.");
          });
      },
    },
    markAndReturnError: { batch: (items) => mark(items, "commit") },
    markAndRollBack: { batch: (items) => mark(items, "rollback") },
  };
}
