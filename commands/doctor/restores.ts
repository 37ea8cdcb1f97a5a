import { type Checks, inspect } from "#postgres/diagnose.ts";
import { COPY, COPY_OR_REFRESHED, isCopy, mayHaveBeenRefreshed } from "#postgres/restores/copies.ts";
import { findStartOfHold } from "#postgres/restores/hold.ts";
import { findSequencesBehind } from "#postgres/db/sequences.ts";
import { weirCommand } from "#runtime/installation.ts";

import { describeHold, HOW_TO_RELEASE } from "../../server/restores/describe.ts";

const TABLES = "select array(select tablename::text from pg_tables where schemaname = 'admin') as tables";

/** The checks of `weir doctor` for a database that was restored or moved. */
export const RESTORE_CHECKS: Checks = {
  async restore(client) {
    const { tables } = await inspect<{ tables: string[] }>(client, TABLES);
    if (tables.includes("original") && (await isCopy(client)))
      return { status: "problem", ...((await mayHaveBeenRefreshed(client)) ? COPY_OR_REFRESHED : COPY) };
    const heldAt = tables.includes("restore") ? await findStartOfHold(client) : undefined;
    if (heldAt === undefined) return { status: "ok", message: "Nothing is on hold." };
    return { status: "note", message: describeHold({ heldAt }), ...HOW_TO_RELEASE };
  },
  async sequences(client) {
    const behind = await findSequencesBehind(client);
    if (behind.length === 0) return { status: "ok", message: "No sequence is behind its table." };
    return {
      status: "problem",
      message: `Sequences are behind their tables, as after a move by logical replication: ${behind.join(", ")}. The persist worker can stall, and deliveries can lose their order.`,
      remedy: `Run \`${weirCommand("migrate")}\`, which advances them.`,
    };
  },
};
