import { type EventWriter } from "#core/store/writer.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type Tx } from "#postgres/db/tx.ts";

import { type Cluster } from "./cluster.ts";
import { fetchEvents } from "./fetch.ts";
import { type Layout } from "./index-ranges.ts";
import { listKeys } from "./list-keys.ts";
import { eraseEvents } from "./write/erase.ts";
import { RejectedEventError, whyRejected } from "./write/rejections.ts";
import { writeEvents } from "./write/write.ts";

/** Without a retention, indices have their usual length for this many days back. */
const DEFAULT_RETENTION_DAYS = 480;

/** How new indices divide time, for a retention in days. */
export function layoutOf({ config }: Cluster, retentionDays: number = DEFAULT_RETENTION_DAYS): Layout {
  const indexDays = config.indexDays ?? Math.min(30, Math.max(1, Math.floor(retentionDays / 16)));
  return { prefix: config.indexPrefix, indexDays, retentionDays };
}

/** Writes events to a cluster. `db` must be the primary database. */
export function createOpenSearchWriter(
  cluster: Cluster,
  db: Database,
  retentionDays?: number,
): EventWriter<Tx> {
  const layout = layoutOf(cluster, retentionDays);
  return {
    write: (batches) => writeEvents(cluster, db, layout, batches),
    rejectionOf: (error) => (error instanceof RejectedEventError ? error.message : undefined),
    findRejected: async (events) =>
      new Map(
        events.flatMap((event) => {
          const reason = whyRejected(event);
          return reason === undefined ? [] : [[event, reason] as const];
        }),
      ),
    erase: (tx, keys) => eraseEvents(cluster, tx, keys),
    fetch: (tx, keys) => fetchEvents(cluster, tx, keys),
    listKeys: (tx, range, limit) => listKeys(cluster, tx, range, limit),
  };
}
