import { useState } from "react";

import {
  ReplayAction,
  type ReplayDeadLettersResponse,
  ReplayOutcome,
  type ReplayStep,
} from "#gen/weir/admin/v1/dead_letter_pb.ts";
import { api } from "../admin/clients.ts";
import { PlanTable } from "../admin/plan.tsx";
import { labelOf, Text } from "../admin/values.tsx";
import { plural } from "../lib/format.ts";
import { Button } from "../ui/button.tsx";
import { ConfirmDialog } from "../ui/confirm-dialog.tsx";
import { Dialog } from "../ui/dialog.tsx";
import { Badge, Notice } from "../ui/feedback.tsx";

interface ReplayDialogProps {
  readonly names: readonly string[];
  readonly onReplayed?: () => void;
  readonly onClose: () => void;
}

/** Shows the plan for replaying dead letters, then the outcome for each. */
export function ReplayDialog({ names, onReplayed, onClose }: ReplayDialogProps) {
  const [result, setResult] = useState<ReplayDeadLettersResponse>();
  if (result !== undefined) return <ResultDialog result={result} onClose={onClose} />;
  return (
    <ConfirmDialog
      wide
      title={`Replay ${plural(names.length, "dead letter")}`}
      description="The original records are published again. Each event is still stored only once. A conflict gets a new id, and is delivered as a new event."
      plan={() => api.deadLetters.replayDeadLetters({ names: [...names], dryRun: true })}
      blocked={({ skipped }) => (skipped > 0 ? "Some of these dead letters cannot be replayed." : undefined)}
      phrase="replay"
      action="Replay"
      run={() => api.deadLetters.replayDeadLetters({ names: [...names], dryRun: false })}
      onSuccess={(response) => {
        setResult(response);
        onReplayed?.();
      }}
      onClose={onClose}
    >
      {({ plan, skipped }) => (
        <>
          {skipped > 0 && (
            <Notice tone="warning">
              {plural(skipped, "dead letter")} cannot be replayed. Select only the others.
            </Notice>
          )}
          <Steps label="Plan" steps={plan} />
        </>
      )}
    </ConfirmDialog>
  );
}

function ResultDialog({
  result,
  onClose,
}: {
  readonly result: ReplayDeadLettersResponse;
  readonly onClose: () => void;
}) {
  const { plan, published, stopReason } = result;
  return (
    <Dialog
      wide
      title="Replay result"
      onClose={onClose}
      footer={
        <Button variant="primary" onClick={onClose}>
          Done
        </Button>
      }
    >
      <Notice tone={published === plan.length ? "success" : "warning"}>
        Published {published} of {plural(plan.length, "record")}.{" "}
        {stopReason === ""
          ? "A record that fails again becomes a new dead letter."
          : `The replay stopped early (${stopReason}). It is safe to replay the rest.`}
      </Notice>
      <Steps label="Outcome" steps={plan} />
    </Dialog>
  );
}

function Steps({ label, steps }: { readonly label: string; readonly steps: readonly ReplayStep[] }) {
  return (
    <PlanTable
      label={label}
      rows={steps}
      rowKey={({ name }) => name}
      columns={[
        { header: "Partition", width: 90, cell: ({ name }) => name.split(":").at(-2) },
        { header: "Offset", width: 110, cell: ({ name }) => name.split(":").at(-1) },
        { header: label, width: 150, cell: (step) => <StepBadge step={step} /> },
        { header: "Detail", cell: (step) => <Text className="muted">{detailOf(step)}</Text> },
      ]}
    />
  );
}

function StepBadge({ step: { action, outcome } }: { readonly step: ReplayStep }) {
  if (outcome === ReplayOutcome.UNSPECIFIED)
    return (
      <Badge tone={action === ReplayAction.REPLAY ? "info" : "danger"}>{labelOf(ReplayAction, action)}</Badge>
    );
  return (
    <Badge tone={outcome === ReplayOutcome.PUBLISHED ? "success" : "warning"}>
      {labelOf(ReplayOutcome, outcome)}
    </Badge>
  );
}

function detailOf({ why, position, attempt }: ReplayStep): string {
  if (position !== undefined) return `Now at partition ${position.partition}, offset ${position.offset}`;
  return why || `Replay number ${attempt} of this record`;
}
