import pg from "pg";

import { createWeirTailClient } from "../../sdk/tail.ts";
import { createRandom } from "../support/random.ts";
import { indexOf, SOURCE } from "../support/ledger.ts";

/** What the tails have seen, which follow a run from its start. */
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

/** After at most this many events, a reader closes its tail and resumes from its saved cursor. */
const MAX_EVENTS_PER_STREAM = 5_000;

/**
 * Opens tails and follows them through every failure, until each has seen all events or `failed` is aborted. Each saves its cursor
 * after every event and occasionally resumes from it, like an application that restarts.
 */
export async function openTails(
  { baseUrl, token }: { readonly baseUrl: string; readonly token: string },
  { tails, events, seed }: { readonly tails: number; readonly events: number; readonly seed: number },
  failed: AbortController,
): Promise<() => TailsVerdict> {
  const client = createWeirTailClient({ baseUrl, token });
  const { signal } = failed;
  const random = createRandom(seed);
  const readers = Array.from({ length: tails }, () => ({ count: 0 }));
  let [streams, twice, outOfOrder, invented] = [0, 0, 0, 0];

  async function follow(reader: { count: number }, opened: () => void): Promise<void> {
    const seen = new Uint8Array(events);
    const last = new Map<number, bigint>();
    let cursor: string | undefined;
    const onOpen = (): void => {
      streams += 1;
      opened();
    };
    while (reader.count < events && !signal.aborted) {
      const tail = client.tail({ cursor, filter: `source = "${SOURCE}"`, signal, onOpen });
      let left = 1 + random.below(Math.min(events, MAX_EVENTS_PER_STREAM));
      for await (const { cloudEvent, position } of tail) {
        ({ cursor } = tail);
        const { partition, offset } = position!;
        if (offset <= (last.get(partition) ?? -1n)) outOfOrder += 1;
        last.set(partition, offset);
        const index = indexOf(cloudEvent!);
        if (index === undefined) invented += 1;
        else if (seen[index] === 1) twice += 1;
        else reader.count += seen[index] = 1;
        left -= 1;
        if (left === 0 || reader.count === events) break;
      }
    }
  }

  const open = (reader: { count: number }): Promise<void> =>
    new Promise((resolve) => {
      void follow(reader, resolve)
        .catch((error: unknown) => failed.abort(error))
        .finally(resolve);
    });
  await Promise.all(readers.map(open));
  return () => {
    const complete = Math.min(events, ...readers.map(({ count }) => count));
    return { tails, streams, complete, twice, outOfOrder, invented };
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
