import { readDatabaseId } from "#postgres-client/database-id.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type OutboxDatabase } from "#postgres/outbox/database.ts";
import { addressOf, forgetMoved, forgetUninstalled, noteRelayed } from "#postgres/outbox/relayed.ts";
import { findReports } from "#postgres/outbox/status.ts";
import { type Logger } from "#runtime/log.ts";

/** Keeps Weir's own record of an outbox. Its methods never reject, because a relay can work without Weir's database. */
export interface RelayHistory {
  noteRelayed(): Promise<void>;
  noteUninstalled(): Promise<void>;
}

interface RelayHistoryOptions {
  /** Weir's own database. */
  readonly db: Database;
  readonly outbox: OutboxDatabase;
  readonly url: string;
  readonly isOwnDatabase: boolean;
  readonly worker: string;
  readonly log: Logger;
}

/** Creates the history of one relay. */
export function createRelayHistory(options: RelayHistoryOptions): RelayHistory {
  const { db, outbox, isOwnDatabase, worker, log } = options;
  const address = addressOf(options.url);
  let known: { readonly databaseId: string | undefined } | undefined;
  let isFailing = false;

  async function renew(): Promise<void> {
    known ??= { databaseId: await readDatabaseId((text) => outbox.query(text)) };
    const formerWorkers = await noteRelayed(db, {
      ...known,
      outbox: outbox.id,
      address,
      isOwnDatabase,
      worker,
    });
    if (formerWorkers.length === 0) return;
    const moved = await findReports(outbox, formerWorkers);
    if (moved.length > 0) await forgetMoved(db, outbox.id, moved);
  }

  async function attempt(write: Promise<void>): Promise<void> {
    try {
      await write;
      isFailing = false;
    } catch (error) {
      if (!isFailing)
        log.warn("Recording the state of a relay failed and will be retried", { outbox: outbox.id, error });
      isFailing = true;
    }
  }

  return {
    noteRelayed: () => attempt(renew()),
    noteUninstalled: () => attempt(forgetUninstalled(db, outbox.id, address)),
  };
}
