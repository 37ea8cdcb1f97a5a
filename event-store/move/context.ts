import { type Age } from "#core/store/age.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type TransactionOptions } from "#postgres/db/tx.ts";

import { type Cluster } from "../opensearch/cluster.ts";

export * as oldStore from "../postgres/index.ts";

/** What the steps of a move share. The process holds the move's lock. */
export interface MoveContext {
  readonly db: Database;
  readonly cluster: Cluster;
  /** Decides how long the new indices are. */
  readonly retention: Age | undefined;
  /** Aborted if the lock is lost. */
  readonly signal: AbortSignal;
  /** Prints a line for the operator. */
  readonly say: (line: string) => void;
}

/** Storing and searches queue behind a request for a table lock, so none waits for long. */
export const SHORT_WAITS: TransactionOptions = { lockTimeoutMs: 5_000 };

/** Formats a number with thousands separators. */
export function formatCount(count: number | bigint): string {
  return count.toLocaleString("en-US");
}
