import { QueryTimeoutError } from "#postgres/db/errors.ts";
import { type Database } from "#postgres/db/pool.ts";
import { read } from "#postgres/db/read.ts";

import { pendingSegments } from "../log/segments.ts";
import { MAX_TAIL } from "../rollups/counts.ts";
import { MAX_UNGROUPED_OFFSETS } from "./row-groups/list.ts";

const lagOf = (position: "grouped_offset" | "next_offset"): string =>
  `(with ${pendingSegments(position)} select sum(bound - from_offset) from segment)`;

const IS_BEHIND = `select where ${lagOf("grouped_offset")} > ${MAX_UNGROUPED_OFFSETS} or ${lagOf("next_offset")} > ${MAX_TAIL}`;

/** Tenants read this too, so it has no number. */
const BEHIND =
  "Weir's summaries are behind the stored events, so some searches are slower until the workers have caught up.";

/** Returns the error. If it is a timeout while the row groups or rollups are too far behind to be used, it now says so. */
export async function explainTimeout(db: Database, error: unknown): Promise<unknown> {
  if (!(error instanceof QueryTimeoutError) || error.isLocked) return error;
  const rows = await read(db, { text: IS_BEHIND }).catch(() => []);
  if (rows.length > 0) error.message += ` ${BEHIND}`;
  return error;
}
