import { type Age } from "#core/store/age.ts";
import { type EventWriter } from "#core/store/writer.ts";
import { type Database, statementTimeoutOf } from "#postgres/db/pool.ts";
import { type Tx } from "#postgres/db/tx.ts";

import { withTenant } from "../row-groups/collect.ts";
import { listCommitted } from "./catalog/committed-offsets.ts";
import { countLost } from "./catalog/event-counts.ts";
import { type Cluster } from "./cluster.ts";
import { fetchEvents } from "./fetch.ts";
import { type Layout } from "./index-ranges.ts";
import { listKeys } from "./list-keys.ts";
import { eraseEvents } from "./write/erase.ts";
import { RejectedEventError, whyRejected } from "./write/rejections.ts";
import { writeEvents } from "./write/write.ts";

/** Without a retention, indices have their usual length for this many days back. */
const DEFAULT_RETENTION_DAYS = 480;

/** How a cluster's new indices divide time. */
export function layoutOf({ config }: Cluster, retention: Age | undefined): Layout {
  const retentionDays =
    retention === undefined ? DEFAULT_RETENTION_DAYS : 31 * retention.months + retention.days;
  const indexDays = config.indexDays ?? Math.min(30, Math.max(1, Math.floor(retentionDays / 16)));
  return { prefix: config.indexPrefix, indexDays, retentionDays };
}

/** Options for {@link createOpenSearchWriter}. */
export interface WriterOptions {
  /** Decides how long new indices are. */
  readonly retention?: Age | undefined;
  /** The extension attributes that get columns in the row groups, besides the tenant. Default: none. */
  readonly facetExtensions?: readonly string[];
}

/** Writes events to a cluster. `db` must be the primary database. */
export function createOpenSearchWriter(
  cluster: Cluster,
  db: Database,
  { retention, facetExtensions = [] }: WriterOptions = {},
): EventWriter<Tx> {
  const extensions = withTenant(facetExtensions);
  const layout = layoutOf(cluster, retention);
  return {
    write: (batches) => writeEvents(cluster, db, layout, extensions, batches),
    rejectionOf: (error) => (error instanceof RejectedEventError ? error.message : undefined),
    findRejected: async (events) =>
      new Map(
        events.flatMap((event) => {
          const reason = whyRejected(event);
          return reason === undefined ? [] : [[event, reason] as const];
        }),
      ),
    erase: (tx, keys) => eraseEvents(cluster, tx, keys, extensions),
    fetch: (tx, keys) => fetchEvents(cluster, tx, keys),
    countLost,
    listKeys: (tx, range, limit) =>
      listKeys({ cluster, db: tx, timeoutMs: statementTimeoutOf(db) }, range, limit),
    listCommitted,
    seekCommitted: async (tx, range) => (await listCommitted(tx, range, 1))[0]?.from ?? range.to,
    // No background work follows the checkpoints.
    lockLog: async () => {},
  };
}
