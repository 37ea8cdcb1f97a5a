import { useState } from "react";

import { type AcknowledgeLossResponse } from "#gen/weir/admin/v1/accounting_pb.ts";
import { type Consumer } from "#gen/weir/admin/v1/consumer_pb.ts";
import { api } from "../admin/clients.ts";
import { formatCount, plural } from "../lib/format.ts";
import { Button } from "../ui/button.tsx";
import { Notice } from "../ui/feedback.tsx";
import { ConfirmDialog } from "../ui/forms/confirm-dialog.tsx";
import { toast } from "../ui/toast.tsx";
import { RestartDialog } from "./restart-dialog.tsx";

/** The records that a consumer group has skipped, with the two ways to deal with them. */
export function SkippedNotice({ consumer }: { readonly consumer: Consumer }) {
  const [dialog, setDialog] = useState<"rewind" | "acknowledge">();
  const { name, skipped } = consumer;
  if (skipped === undefined) return null;
  const { records, storableRecords, rewindOffsets } = skipped;
  const close = (): void => setDialog(undefined);
  const actions = (
    <div className="row wrap">
      {rewindOffsets.length > 0 && (
        <Button size="small" scope="admin.write" onClick={() => setDialog("rewind")}>
          Rewind…
        </Button>
      )}
      <Button size="small" scope="admin.write" onClick={() => setDialog("acknowledge")}>
        Acknowledge…
      </Button>
    </div>
  );
  return (
    <>
      <Notice tone="warning">
        <div className="stack">
          <p>
            <strong>This consumer group has skipped up to {plural(records, "record")}.</strong> Their events
            were neither stored nor delivered. No sum is complete until you rewind to store them, or
            acknowledge the skip.{" "}
            {storableRecords !== undefined &&
              storableRecords < records &&
              `The event log still has ${storableRecords === 0n ? "none" : formatCount(storableRecords)} of them.`}
          </p>
          {actions}
        </div>
      </Notice>
      {dialog === "rewind" && <RestartDialog consumer={consumer} rewindTo={rewindOffsets} onClose={close} />}
      {dialog === "acknowledge" && <AcknowledgeDialog name={name} onClose={close} />}
    </>
  );
}

function AcknowledgeDialog({ name, onClose }: { readonly name: string; readonly onClose: () => void }) {
  const countSkipped = async (): Promise<bigint> =>
    (await api.consumers.getConsumer({ name })).consumer?.skipped?.records ?? 0n;
  async function acknowledge(reviewed: bigint): Promise<void> {
    if ((await countSkipped()) > reviewed)
      throw new Error("More records have been skipped meanwhile. Close this dialog, and review them again.");
    toast(describeAcknowledged(await api.accounting.acknowledgeLoss({})));
  }
  return (
    <ConfirmDialog
      title="Acknowledge the skip"
      description="Sums then count as complete without the skipped events. You can still store those events with an offset reset, while the event log has them."
      plan={countSkipped}
      blocked={(records) => (records === 0n ? "No skip is left to acknowledge." : undefined)}
      phrase="acknowledge"
      action="Acknowledge"
      run={acknowledge}
      onClose={onClose}
    >
      {(records) => (
        <Notice tone="warning">
          You do without up to {plural(records, "record")}. This also acknowledges every other loss that the
          overview reports, such as events that a restore may have lost.
        </Notice>
      )}
    </ConfirmDialog>
  );
}

function describeAcknowledged(response: AcknowledgeLossResponse): string {
  const { skippedRecords, lossPeriods, indexLosses, restore } = response;
  const others = lossPeriods.length + indexLosses.length + Number(restore);
  const rest = others > 0 ? `, and ${plural(others, "other loss", "other losses")}` : "";
  return `Acknowledged up to ${plural(skippedRecords, "skipped record")}${rest}.`;
}
