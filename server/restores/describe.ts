import { findHold, type Hold } from "#postgres/restores/hold.ts";
import { weirCommand } from "#runtime/installation.ts";

import { findLosses, type LossRecords } from "../accounting/losses.ts";
import { type StatusFinding } from "../status/finding.ts";

const TITLE = "Tenants' access, webhooks, pulls and retention are on hold after a restore";

/** Formats microseconds since 1970 as the log does, so that the two can be compared as text. */
export function formatTime(micros: bigint): string {
  return new Date(Number(micros / 1_000n)).toISOString();
}

/** Says what is on hold. */
export function describeHold({ heldAt }: Pick<Hold, "heldAt">): string {
  return `${TITLE}, since ${formatTime(heldAt)}.`;
}

/** Says how to end the hold. */
export const HOW_TO_RELEASE: Pick<StatusFinding, "remedy" | "actions"> = {
  remedy: "Repeat the changes that the backup lacks (docs/operating/restore.md).",
  actions: [{ purpose: "To end the hold afterwards", command: weirCommand("restore --release") }],
};

/** Says what a restore of the event log means for sums. */
export const EVENTS_TO_RESEND: string =
  "The events that were accepted after the backup are missing until their producers send them again, so no sum is complete.";

const RESEND_NOTE: StatusFinding = {
  code: "RESTORE_UNACKNOWLEDGED",
  status: "note",
  resource: "",
  title: "A restore may have lost events",
  message: EVENTS_TO_RESEND,
  remedy: "Have the producers without an outbox send them again.",
  actions: [{ purpose: "When they have", command: weirCommand("audit --acknowledge-loss") }],
};

/** Reports the hold to `weir status` and the console, and afterwards the events that the restore may have lost. */
export async function checkHold(records: LossRecords, signal: AbortSignal): Promise<StatusFinding[]> {
  const hold = await findHold(records.database.pool);
  if (hold === undefined) return (await findLosses(records, signal)).hasRestore ? [RESEND_NOTE] : [];
  return [
    {
      code: "RESTORE_HOLD",
      status: "problem",
      resource: "",
      title: TITLE,
      message: `It began at ${formatTime(hold.heldAt)}.`,
      ...HOW_TO_RELEASE,
    },
  ];
}
