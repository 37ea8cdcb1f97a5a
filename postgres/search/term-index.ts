import { type Database } from "../db/pool.ts";

/** What merging the pending lists of the term index came to. */
export interface MergeResult {
  /** Bytes of pending list that were merged; a search reads all of what is pending. */
  readonly bytes: number;
}

const PAGE_BYTES = 8_192;

// The indexes of the partitions; one that is detached or dropped meanwhile is looked for again in the next round.
const MERGE = `
select case when pg_try_advisory_xact_lock(hashtext('weir.terms')) then (
  select coalesce(sum(gin_clean_pending_list(inhrelid)), 0) from pg_inherits where inhparent = $1::regclass
) end as pages`;

/**
 * Moves what inserts have left in the pending lists of the term index into the index itself, partition by partition, in their
 * order on disk; what comes in meanwhile waits for the next call. undefined where another process is at it. Needs the owner's
 * rights. One that is broken off by the statement timeout has not worked in vain: what was merged stays merged.
 */
export async function mergeTerms(db: Database): Promise<MergeResult | undefined> {
  const { rows } = await db.pool.query<{ pages: string | null }>({
    name: "terms.merge",
    text: MERGE,
    values: ["events.event_terms_idx"],
  });
  const { pages } = rows[0]!;
  return pages === null ? undefined : { bytes: Number(pages) * PAGE_BYTES };
}
