import { useState } from "react";

import {
  type DeadLetter,
  DeadLetterState,
  ReplayAction,
  type ReplayDeadLettersResponse,
  ReplayOutcome,
  type ReplayStep,
} from "#gen/weir/admin/v1/dead_letter_pb.ts";
import { api } from "../admin/clients.ts";
import { PlanTable } from "../admin/plan.tsx";
import { Dash, EventName, labelOf, Text } from "../admin/values.tsx";
import { plural } from "../lib/format.ts";
import { Button } from "../ui/button.tsx";
import { ConfirmDialog } from "../ui/forms/confirm-dialog.tsx";
import { Dialog } from "../ui/dialog.tsx";
import { Badge, Notice } from "../ui/feedback.tsx";

interface ReplayDialogProps {
  readonly letters: readonly DeadLetter[];
  readonly onReplayed?: () => void;
  readonly onClose: () => void;
}

/** Shows the plan for replaying dead letters, then the outcome for each. */
export function ReplayDialog({ letters, onReplayed, onClose }: ReplayDialogProps) {
  const [result, setResult] = useState<ReplayDeadLettersResponse>();
  const names = letters.map(({ name }) => name);
  if (result !== undefined) return <ResultDialog letters={letters} result={result} onClose={onClose} />;
  return (
    <ConfirmDialog
      wide
      title={`Replay ${plural(names.length, "dead letter")}`}
      description="The original records are published again. Each event is still stored only once."
      plan={() => api.deadLetters.replayDeadLetters({ names, dryRun: true })}
      blocked={({ skipped }) => (skipped > 0 ? "Some of these dead letters cannot be replayed." : undefined)}
      phrase="replay"
      action="Replay"
      run={() => api.deadLetters.replayDeadLetters({ names, dryRun: false })}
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
          <ConflictNotices letters={letters} />
          <Steps label="Plan" steps={plan} letters={letters} />
        </>
      )}
    </ConfirmDialog>
  );
}

/** A conflict's new id comes from its content, so only its first replay makes a new event. */
function ConflictNotices({ letters }: Pick<ReplayDialogProps, "letters">) {
  const conflicts = letters.filter(({ reason }) => reason === "CONFLICT");
  const repeated = conflicts.filter(({ state }) => state === DeadLetterState.REPLAYED).length;
  return (
    <>
      {repeated < conflicts.length && (
        <Notice>The first replay of a conflict gets a new id, and is delivered as a new event.</Notice>
      )}
      {repeated > 0 && (
        <Notice tone="warning">
          {plural(repeated, "conflict was", "conflicts were")} replayed before. Every replay of a conflict is
          the same event, so if that event is stored, nothing more is stored or delivered.
        </Notice>
      )}
    </>
  );
}

function ResultDialog({
  letters,
  result,
  onClose,
}: ReplayDialogProps & { readonly result: ReplayDeadLettersResponse }) {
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
      <Steps label="Outcome" steps={plan} letters={letters} />
    </Dialog>
  );
}

interface StepsProps {
  readonly label: string;
  readonly steps: readonly ReplayStep[];
  readonly letters: readonly DeadLetter[];
}

function Steps({ label, steps, letters }: StepsProps) {
  const events = new Map(letters.map(({ name, event }) => [name, event && <EventName name={event} />]));
  return (
    <PlanTable
      label={label}
      rows={steps}
      rowKey={({ name }) => name}
      columns={[
        { header: "Event", cell: ({ name }) => events.get(name) || <Dash /> },
        { header: "Partition", width: 90, cell: ({ name }) => name.split(":").at(-2) },
        { header: "Offset", width: 96, cell: ({ name }) => name.split(":").at(-1) },
        { header: label, width: 130, cell: (step) => <StepBadge step={step} /> },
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
  return why || `Replay number ${attempt}`;
}
