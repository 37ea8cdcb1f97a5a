import { formatSubscriptionName } from "#core/subscriptions/name.ts";
import { type Tx } from "#postgres/db/tx.ts";
import { type Hold } from "#postgres/restores/hold.ts";
import { type LateSubscription, listLateSubscriptions } from "#postgres/restores/late-changes.ts";
import { weirCommand } from "#runtime/installation.ts";

import { formatTime } from "./describe.ts";

const CHANGES: Readonly<Record<LateSubscription["change"], string>> = {
  created: "It was created.",
  filter: "Its filter was changed.",
  publicType: "An event type was made public.",
};

/** Returns a warning if subscriptions were changed too late for the events that were stored during a hold that has ended. */
export async function warnOfLateChanges(tx: Tx, hold: Hold): Promise<string[]> {
  const { lastStoredAt } = hold;
  const late = await listLateSubscriptions(tx, hold);
  if (late.length === 0) return [];
  // `--since` selects by the event's own time, which can be far older than the backup.
  const filter = lastStoredAt === null ? "" : ` --filter 'receive_time >= "${formatTime(lastStoredAt)}"'`;
  const lines = late.map(({ id, change }) => {
    const name = formatSubscriptionName(id);
    const recover = `deliveries recover ${name} --mode missing --since ${formatTime(0n)}${filter}`;
    return `  ${name}: ${CHANGES[change]}\n    ${weirCommand(recover)}`;
  });
  return [
    "WARNING: These subscriptions were changed after storing had started, so they can lack deliveries of the events since the " +
      `backup. Nothing was queued. Each command shows what is missing, and queues it if you add --yes.\n${lines.join("\n")}`,
  ];
}
