import { formatOutboxName } from "#core/outbox/name.ts";
import { type Database } from "#postgres/db/pool.ts";
import { findOlderProcesses } from "#postgres/db/version-gate.ts";
import { OutboxError } from "#postgres/outbox/database.ts";
import { listUnrelayed, type RelayedDatabase } from "#postgres/outbox/relayed.ts";

import { type StatusFinding } from "../status/finding.ts";
import { formatTime } from "../status/problem.ts";
import { type Outboxes } from "./outboxes.ts";

/**
 * Finds the databases that used to be relayed, and to which this server's WEIR_OUTBOXES does not lead, by outbox and newest
 * first. It reads only Weir's own database, and uses the cached checks of the outboxes.
 */
export async function findAbandoned(
  db: Database,
  { addresses, checks }: Pick<Outboxes, "addresses" | "checks">,
): Promise<ReadonlyMap<string, readonly RelayedDatabase[]>> {
  function isAbandoned({ outbox, address }: RelayedDatabase): boolean {
    if (!addresses.has(outbox)) return true;
    if (addresses.get(outbox) === address) return false;
    // Only a running relay finds out whether the two addresses lead to one database. Without one, there is a problem anyway.
    const check = checks.get(outbox);
    return (
      check !== undefined &&
      !(check instanceof OutboxError) &&
      check.relays.some(({ error }) => error === null)
    );
  }
  return Map.groupBy((await listUnrelayed(db)).filter(isAbandoned), ({ outbox }) => outbox);
}

/** Returns the finding OUTBOX_NOT_RELAYED for each outbox that has abandoned databases. */
export async function checkAbandoned(db: Database, outboxes: Outboxes): Promise<StatusFinding[]> {
  const abandoned = await findAbandoned(db, outboxes);
  if (abandoned.size === 0) return [];
  // Workers of Weir 0.14 do not record what they relay.
  const hasOlderWorker = (await findOlderProcesses(db.pool)).some((process) =>
    process.startsWith("a worker"),
  );
  return Array.from(abandoned, ([id, databases]): StatusFinding => {
    const { relayedAt } = databases[0]!;
    const isListed = outboxes.databases.has(id);
    const cause = isListed
      ? "WEIR_OUTBOXES now names another database for it."
      : "It is no longer in WEIR_OUTBOXES.";
    const doubt = hasOlderWorker
      ? " A worker of an older release is running, and may still be relaying it."
      : "";
    return {
      code: "OUTBOX_NOT_RELAYED",
      status: hasOlderWorker ? "warning" : "problem",
      resource: formatOutboxName(id),
      title: `${isListed ? "A former database of outbox" : "Outbox"} ${id} is not being relayed`,
      since: relayedAt,
      message: `${cause} Events that were recorded after ${formatTime(relayedAt)} may be waiting. \`weir outbox list\` shows where.${doubt}`,
      remedy: isListed
        ? "To publish them, add the former database to WEIR_OUTBOXES under another id."
        : "To publish them, add the outbox to WEIR_OUTBOXES of the servers and workers again.",
      actions: [{ purpose: "If you have given that database up", command: `weir outbox forget ${id}` }],
    };
  });
}
