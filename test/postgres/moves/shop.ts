import { setTimeout as sleep } from "node:timers/promises";
import { expect } from "vitest";

import { type createWeirClient } from "../../../sdk/index.ts";
import { createInbox } from "../../../sdk/outbox.ts";
import { openPool, queryOnce } from "../../support/postgres/query.ts";

/** The application's tables. A row of `work` is one handled event, with the number of the key's event that was handled before. */
export const SHOP_SQL = `
  create table counters (id text primary key, n int not null);
  create table work (key text, n int, previous int, sequence text);
  create index on work (key, n);
  select weir.watch_table('counters', '/shop', 'counter');`;

/** Selects the shop's events. */
export const FILTER = 'source = "/shop"';

const WATCHED_KEYS = ["row-a", "row-b"];
const PUBLISHED_KEYS = ["call-a", "call-b"];
const PAUSE_MS = 40;
/** A key waits this far ahead of the slowest key. Otherwise the slower the machine, the longer the backlog that a move leaves. */
const MAX_LEAD = 100;
const PATIENT = { timeout: 90_000, interval: 250 };

type Client = ReturnType<typeof createWeirClient<unknown>>;
type Data = { readonly new: { readonly id: string; readonly n: number } };

/**
 * An application that numbers the events of each key from 1. It records some keys in a watched table and publishes the
 * others, and handles all of them with an inbox. Its ledger is the last number of each key that was acknowledged.
 */
export interface Shop extends AsyncDisposable {
  start(): void;
  /** Stops publishing, writing and handling. The tail stays open. */
  stop(): Promise<void>;
  /** Waits until this many more events of each key have been acknowledged. */
  untilMore(count: number): Promise<void>;
  /** Stops, and checks that each acknowledged event was stored, tailed and handled once and in order. Then starts again. */
  check(): Promise<void>;
}

/** Creates a shop that has not started. `url` is its database's, and the pull subscription "work" must exist. */
export function createShop(weir: Client, url: string): Shop {
  const ledger = new Map([...WATCHED_KEYS, ...PUBLISHED_KEYS].map((key) => [key, 0]));
  const pool = openPool(url, 10);
  const tailed: Data["new"][] = [];
  const closed = new AbortController();
  const tailing = (async () => {
    const options = { filter: FILTER, last: 100, withData: true, signal: closed.signal } as const;
    for await (const { data } of weir.tail<Data, true>(options)) tailed.push(data!.new);
  })().catch((error: unknown) => closed.signal.aborted || error);
  let stopped = new AbortController();
  let running: Promise<unknown>[] = [];

  async function produce(key: string, signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      const n = ledger.get(key)! + 1;
      if (n > Math.min(...ledger.values()) + MAX_LEAD) {
        await sleep(PAUSE_MS);
        continue;
      }
      const event = {
        source: "/shop",
        type: "counter.updated",
        id: `${key}-${n}`,
        time: new Date(),
        subject: key,
      };
      // Both are safe to repeat if the outcome is unknown, and so the ledger is exact.
      const send = (): Promise<unknown> =>
        WATCHED_KEYS.includes(key)
          ? pool.query("insert into counters values ($1, $2) on conflict (id) do update set n = $2", [key, n])
          : weir.publish({ ...event, data: { new: { id: key, n } } }, { signal: closed.signal });
      while (!closed.signal.aborted && !(await send().catch(() => false))) await sleep(PAUSE_MS);
      ledger.set(key, n);
      await sleep(PAUSE_MS);
    }
  }

  function consume(signal: AbortSignal): Promise<unknown> {
    const inbox = createInbox(pool, { name: "shop" });
    return weir.consume(
      "work",
      async ({ data, extensions }, { tx }) => {
        const { id, n } = (data as Data).new;
        await tx.query("insert into work select $1, $2, coalesce(max(n), 0), $3 from work where key = $1", [
          id,
          n,
          extensions?.["sequence"],
        ]);
      },
      { inbox, signal },
    );
  }

  function start(): void {
    stopped = new AbortController();
    running = [...[...ledger.keys()].map((key) => produce(key, stopped.signal)), consume(stopped.signal)];
  }

  async function stop(): Promise<void> {
    stopped.abort();
    await Promise.all(running);
  }

  const byKey = (events: readonly Data["new"][]): Record<string, number[]> =>
    Object.fromEntries(
      [...ledger.keys()].map((key) => [key, events.filter(({ id }) => id === key).map(({ n }) => n)]),
    );

  async function check(): Promise<void> {
    await stop();
    stopped = new AbortController();
    running = [consume(stopped.signal)];
    const acknowledged = Object.fromEntries(
      Array.from(ledger, ([key, last]) => [key, Array.from({ length: last }, (_, index) => index + 1)]),
    );
    const work = "select key as id, n, previous, sequence from work order by key, n";
    const readWork = () => queryOnce<Data["new"] & { previous: number; sequence: string }>(url, work);
    await expect.poll(async () => byKey(await readWork()), PATIENT).toEqual(acknowledged);
    const handled = await readWork();
    expect(
      handled.filter(({ n, previous }) => previous !== n - 1),
      "handled out of order",
    ).toEqual([]);
    for (const key of WATCHED_KEYS) {
      const sequences = handled.filter(({ id }) => id === key).map(({ sequence }) => sequence);
      expect(sequences, "the extension `sequence`").toEqual([...new Set(sequences)].toSorted());
    }
    await expect.poll(() => byKey(tailed), PATIENT).toEqual(acknowledged);
    const stored = await Array.fromAsync(weir.list<Data, true>({ filter: FILTER, withData: true }));
    expect(byKey(stored.map(({ data }) => data!.new).toSorted((a, b) => a.n - b.n))).toEqual(acknowledged);
    await stop();
    start();
  }

  return {
    start,
    stop,
    check,
    async untilMore(count) {
      const before = new Map(ledger);
      const progress = () => Math.min(...Array.from(ledger, ([key, last]) => last - before.get(key)!));
      await expect.poll(progress, PATIENT).toBeGreaterThanOrEqual(count);
    },
    async [Symbol.asyncDispose]() {
      closed.abort();
      await Promise.all([stop(), tailing]).finally(() => pool.end());
    },
  };
}
