import { type Checks, inspect } from "#postgres/diagnose.ts";

import { DETACHED_USAGE } from "./partitions/catalog.ts";

/** What `weir doctor` checks of the store's tables. A move to OpenSearch leaves detached partitions where they are. */
export const DATABASE_CHECKS: Checks = {
  async retention(client) {
    const { count, size } = await inspect<{ count: number; size: string }>(
      client,
      `select count, pg_size_pretty(bytes::int8) as size from (${DETACHED_USAGE}) as detached`,
    );
    if (count === 0) return { status: "ok", message: "No table partition is detached." };
    return {
      status: "note",
      message: `Detached table partitions are piling up: ${count}, with ${size} of expired events.`,
      remedy:
        "Archive and drop them (docs/operating/retention.md). To have Weir drop expired partitions from now on, set WEIR_RETENTION_DROP=true.",
    };
  },
};
