import { type StoredEvent } from "#core/event.ts";
import { type Age } from "#core/store/age.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type TransactionOptions } from "#postgres/db/tx.ts";
import { type DeadLetteredRecord } from "#postgres/dead-letters/insert.ts";

import { type Cluster } from "../opensearch/cluster.ts";

export * as oldStore from "../postgres/index.ts";

/** Writes a consumer group's dead letters for events that cannot be moved. Once they are durable, returns them for the index. */
export type DeadLetterEvents = (
  group: string,
  rejected: readonly { readonly stored: StoredEvent; readonly detail: string }[],
) => Promise<readonly DeadLetteredRecord[]>;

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
  readonly deadLetter: DeadLetterEvents;
}

/** Storing and searches queue behind a request for a table lock, so none waits for long. */
export const SHORT_WAITS: TransactionOptions = { lockTimeoutMs: 5_000 };

/** Formats a number with thousands separators. */
export function formatCount(count: number | bigint): string {
  return count.toLocaleString("en-US");
}
