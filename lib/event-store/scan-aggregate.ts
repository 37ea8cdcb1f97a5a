import { type Aggregation } from "#core/aggregate/aggregation.ts";
import { type StoredEvent } from "#core/event.ts";
import { type AggregateStep, type Page } from "#core/store/search.ts";
import { forEachInTurns } from "#runtime/in-turns.ts";
import { giveWay } from "#runtime/priority.ts";

/**
 * Adds the batches of an export, newest first, to an aggregation, and yields the progress after each. It adds one batch
 * while the store reads the next, but no read is running while it is suspended.
 */
export async function* scanInto(
  aggregation: Aggregation,
  batches: AsyncIterable<Page<StoredEvent>>,
  signal: AbortSignal | undefined,
): AsyncGenerator<AggregateStep> {
  const source = batches[Symbol.asyncIterator]();
  try {
    for (let batch = await source.next(); !batch.done;) {
      const { events, next } = batch.value;
      const adding = (): Promise<void> =>
        forEachInTurns(events, signal, (event) => aggregation.addEvent(event), { givesWay: true });
      await giveWay();
      [batch] = await Promise.all([source.next(), adding()]);
      if (!batch.done) yield { count: aggregation.count, searchedTo: next?.after.occurredAt };
    }
  } finally {
    await source.return?.();
  }
}
