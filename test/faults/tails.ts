import pg from "pg";

import { createWeirTailClient } from "../../sdk/tail.ts";
import { indexOf } from "./ledger.ts";

/** What the tails saw while following a run from its start. */
export interface TailsVerdict {
  /** The number of tails, and of streams opened for them, including reconnects and restarts. */
  readonly tails: number;
  readonly streams: number;
  /** The fewest distinct events that any tail saw. */
  readonly complete: number;
  /** Totals over all tails: duplicates, events out of order within their partition, and events that were never sent. */
  readonly twice: number;
  readonly outOfOrder: number;
  readonly invented: number;
}

/** A set of open tails. */
export interface Tails {
  /** Resolves once each tail has seen every event, or at the deadline (epoch milliseconds). */
  end(giveUp: number): Promise<TailsVerdict>;
}

/** After at most this many events, a reader closes its tail and resumes from its saved cursor. */
const MAX_EVENTS_PER_STREAM = 5_000;

/**
 * Opens tails and follows them through every failure until each has seen all events. Each saves its cursor after every
 * event and occasionally resumes from it, like an application that restarts.
 */
export async function openTails(
  { baseUrl, token }: { readonly baseUrl: string; readonly token: string },
  {
    tails,
    events,
    random,
  }: { readonly tails: number; readonly events: number; readonly random: () => number },
): Promise<Tails> {
  const client = createWeirTailClient({ baseUrl, token });
  const stop = new AbortController();
  let [streams, twice, outOfOrder, invented] = [0, 0, 0, 0];

  async function follow(opened: () => void): Promise<number> {
    const seen = new Uint8Array(events);
    const last = new Map<number, bigint>();
    let [count, cursor]: [number, string | undefined] = [0, undefined];
    const onOpen = (): void => {
      streams += 1;
      opened();
    };
    while (count < events && !stop.signal.aborted) {
      const tail = client.tail({ cursor, filter: "type = weir.test.fault", signal: stop.signal, onOpen });
      let left = Math.ceil(random() * MAX_EVENTS_PER_STREAM);
      for await (const { cloudEvent, position } of tail) {
        ({ cursor } = tail);
        const { partition, offset } = position!;
        if (offset <= (last.get(partition) ?? -1n)) outOfOrder += 1;
        last.set(partition, offset);
        const index = indexOf(cloudEvent!);
        if (index === undefined) invented += 1;
        else if (seen[index] === 1) twice += 1;
        else count += seen[index] = 1;
        left -= 1;
        if (left === 0 || count === events) break;
      }
    }
    return count;
  }

  const following: Promise<number>[] = [];
  await Promise.all(
    Array.from({ length: tails }, () => new Promise<void>((resolve) => following.push(follow(resolve)))),
  );
  return {
    async end(giveUp) {
      const timer = setTimeout(() => stop.abort(), Math.max(0, giveUp - Date.now()));
      const counts = await Promise.all(following);
      clearTimeout(timer);
      return { tails, streams, complete: Math.min(events, ...counts), twice, outOfOrder, invented };
    },
  };
}

/** Writes to the events table in a transaction that stays open until the result is disposed of. */
export async function openWriter(databaseUrl: string): Promise<AsyncDisposable> {
  const client = new pg.Client({ connectionString: databaseUrl });
  await client.connect();
  await client.query("begin");
  await client.query(
    `insert into events.event (source, id, type, occurred_at, extensions, tags, terms, data_size, receive_time, principal, topic, partition, "offset")
     values ('/open', 'open', 't', now(), '{}', '{}', '{}', 0, now(), '', 'another', 0, 0)`,
  );
  return {
    async [Symbol.asyncDispose]() {
      await client.query("rollback");
      await client.end();
    },
  };
}
