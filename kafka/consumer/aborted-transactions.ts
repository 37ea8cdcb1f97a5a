/** An aborted transaction, as the brokers tell of it beside what they give. */
export interface AbortedTransaction {
  readonly producerId: bigint;
  readonly firstOffset: bigint;
}

/** A record batch, or a record of one. */
interface LogEntry {
  readonly producerId: bigint;
  readonly offset: bigint;
  /** The key of a control record, which ends a transaction of the producer's. */
  readonly marker: Buffer | null | undefined;
}

/** The type of a control record that ends a transaction without effect (Kafka protocol guide, Control batch). */
const ABORT = 0;

/** Answers of one place after another, in the order of the log, whether its producer is in a transaction that was aborted. */
export function createAbortedFilter(
  transactions: readonly AbortedTransaction[],
): (entry: LogEntry) => boolean {
  // The brokers list them by their end.
  const upcoming = transactions.toSorted((a, b) => Number(a.firstOffset - b.firstOffset));
  const abortedProducers = new Set<bigint>();
  return ({ producerId, offset, marker }) => {
    while (upcoming.length > 0 && upcoming[0]!.firstOffset <= offset)
      abortedProducers.add(upcoming.shift()!.producerId);
    if (marker?.readInt16BE(2) === ABORT) abortedProducers.delete(producerId);
    return abortedProducers.has(producerId);
  };
}
