import { type Checks, inspect } from "#postgres/diagnose.ts";
import { findHold } from "#postgres/restores/hold.ts";

import { describeHold, HOW_TO_RELEASE } from "./describe.ts";

const HAS_TABLE = `select exists (select from pg_tables where schemaname = 'admin' and tablename = 'restore') as "hasTable"`;

/** The check of `weir doctor` for the hold after a restore. */
export const RESTORE_CHECKS: Checks = {
  async restore(client) {
    const { hasTable } = await inspect<{ hasTable: boolean }>(client, HAS_TABLE);
    const hold = hasTable ? await findHold(client) : undefined;
    if (hold === undefined) return { status: "ok", message: "Nothing is on hold." };
    return { status: "note", message: describeHold(hold), remedy: HOW_TO_RELEASE };
  },
};
