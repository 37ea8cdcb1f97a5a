import { useState } from "react";

import { type ResolveDeadLettersResponse } from "#gen/weir/admin/v1/dead_letter_pb.ts";
import { api } from "../admin/clients.ts";
import { PlanTable } from "../admin/plan.tsx";
import { Name, Text } from "../admin/values.tsx";
import { humanize, plural } from "../lib/format.ts";
import { ConfirmDialog } from "../ui/forms/confirm-dialog.tsx";
import { Notice } from "../ui/feedback.tsx";
import { TextField } from "../ui/forms/fields.tsx";

/** Dead letters by name, or all that match. */
export type ResolveSelection =
  | { readonly names: string[] }
  | { readonly filter: string; readonly reason: string; readonly all: true };

interface ResolveDialogProps {
  readonly selection: ResolveSelection;
  readonly onResolved?: () => void;
  readonly onClose: () => void;
}

const NOTHING = "There is nothing to resolve.";

/** Shows which dead letters would be dismissed, and asks for a note and a confirmation. */
export function ResolveDialog({ selection, onResolved, onClose }: ResolveDialogProps) {
  const [note, setNote] = useState("");
  async function resolveAll({ snapshotTime }: ResolveDeadLettersResponse): Promise<void> {
    const request = { ...selection, note, snapshotTime: snapshotTime!, dryRun: false };
    let pageToken = "";
    do pageToken = (await api.deadLetters.resolveDeadLetters({ ...request, pageToken })).nextPageToken;
    while (pageToken !== "");
  }
  return (
    <ConfirmDialog
      wide
      title="Resolve dead letters"
      description="Their records stay unstored and no longer need attention. You can still replay them."
      plan={() => api.deadLetters.resolveDeadLetters({ ...selection, dryRun: true })}
      blocked={(plan) => (isEmpty(plan) ? NOTHING : undefined)}
      phrase="resolve"
      action="Resolve"
      run={resolveAll}
      onSuccess={() => {
        onResolved?.();
        onClose();
      }}
      onClose={onClose}
    >
      {(plan) =>
        isEmpty(plan) ? (
          <Notice>{NOTHING}</Notice>
        ) : (
          <>
            <Plan plan={plan} />
            <TextField label="Note (optional)" value={note} onChange={setNote} />
          </>
        )
      }
    </ConfirmDialog>
  );
}

function isEmpty({ resolved, nextPageToken }: ResolveDeadLettersResponse): boolean {
  return resolved === 0n && nextPageToken === "";
}

function Plan({ plan: { resolved, sample, nextPageToken } }: { readonly plan: ResolveDeadLettersResponse }) {
  return (
    <>
      <Notice tone="warning">
        {nextPageToken !== "" && "At least "}
        {plural(resolved, "dead letter")} will be dismissed.
        {resolved > sample.length && ` The first ${sample.length} are shown.`}
      </Notice>
      <PlanTable
        label="Plan"
        rows={sample}
        rowKey={({ name }) => name}
        columns={[
          { header: "Reason", width: 150, cell: ({ reason }) => humanize(reason) },
          { header: "Source", width: 150, cell: ({ source }) => <Name>{source}</Name> },
          { header: "Problem", cell: ({ detail }) => <Text className="muted">{detail}</Text> },
        ]}
      />
    </>
  );
}
