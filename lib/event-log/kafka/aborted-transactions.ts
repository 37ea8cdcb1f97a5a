/** An aborted transaction, as listed in a Fetch response. */
export interface AbortedTransaction {
  readonly producerId: bigint;
  readonly firstOffset: bigint;
}

/** A record batch, or one record of a batch. */
interface LogEntry {
  readonly producerId: bigint;
  readonly offset: bigint;
  /** The key of the control record, if this entry ends one of the producer's transactions. */
  readonly marker: Buffer | null | undefined;
}

/** The control record type that aborts a transaction (Kafka protocol guide, Control batch). */
const ABORT = 0;

/**
 * Returns a predicate that reports whether an entry's producer is inside an aborted transaction. Call it in log order.
 */
export function createAbortedFilter(
  transactions: readonly AbortedTransaction[],
): (entry: LogEntry) => boolean {
  // Brokers list transactions in the order they ended.
  const upcoming = transactions.toSorted((a, b) => Number(a.firstOffset - b.firstOffset));
  const abortedProducers = new Set<bigint>();
  return ({ producerId, offset, marker }) => {
    while (upcoming.length > 0 && upcoming[0]!.firstOffset <= offset)
      abortedProducers.add(upcoming.shift()!.producerId);
    if (marker?.readInt16BE(2) === ABORT) abortedProducers.delete(producerId);
    return abortedProducers.has(producerId);
  };
}
