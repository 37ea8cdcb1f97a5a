import { useState } from "react";

import { HOUR_MS } from "#core/time-units.ts";
import { type Consumer, type PartitionOffset, type Seek } from "#gen/weir/admin/v1/consumer_pb.ts";
import { targetOfPlan } from "#frontend/restart-target.ts";
import { type RestartTarget } from "#sdk/admin.ts";
import { api } from "../admin/clients.ts";
import { Choices, fromTimeInput, OptionsDialog, PlanTable, TimeField, toTimeInput } from "../admin/plan.tsx";
import { Count, idOf } from "../admin/values.tsx";
import { plural } from "../lib/format.ts";
import { ConfirmDialog } from "../ui/forms/confirm-dialog.tsx";
import { Notice } from "../ui/feedback.tsx";
import { TextField } from "../ui/forms/fields.tsx";
import { type Column } from "../ui/table.tsx";
import { toast } from "../ui/toast.tsx";

const KINDS = [
  { value: "stored", label: "The checkpoints", hint: "Continue after the last stored record." },
  {
    value: "time",
    label: "A point in time",
    hint: "Start at the first record accepted at or after that time.",
  },
  {
    value: "earliest",
    label: "The start of the log",
    hint: "Read everything again. Each event is stored only once.",
  },
  { value: "latest", label: "The end of the log", hint: "Skip the backlog. Those records are not stored." },
  { value: "explicit", label: "Specific offsets", hint: "Move some partitions and leave the others." },
] as const;

type Kind = (typeof KINDS)[number]["value"];

/** The columns of a restart's offset changes. */
export const SEEK_COLUMNS: readonly Column<Seek>[] = [
  { header: "Partition", width: 90, cell: ({ partition }) => partition },
  { header: "From offset", align: "right", cell: ({ from }) => <Count value={from} /> },
  { header: "To offset", align: "right", cell: ({ to }) => <Count value={to} /> },
  { header: "Read again", align: "right", cell: ({ repeated }) => <Count value={repeated} /> },
  { header: "Skipped", align: "right", cell: ({ skipped }) => <Count value={skipped} tone="danger" /> },
  { header: "Lost", align: "right", cell: ({ lost }) => <Count value={lost} tone="danger" /> },
];

interface RestartDialogProps {
  readonly consumer: Consumer;
  /** Goes straight to the plan for these offsets. */
  readonly rewindTo?: readonly PartitionOffset[];
  readonly onClose: () => void;
}

/** Asks where a group should resume, shows the planned offsets, and restarts it. */
export function RestartDialog({ consumer, rewindTo = [], onClose }: RestartDialogProps) {
  const { name } = consumer;
  const isRewind = rewindTo.length > 0;
  const [kind, setKind] = useState<Kind>(isRewind ? "explicit" : "stored");
  const [time, setTime] = useState(() => toTimeInput(Date.now() - HOUR_MS));
  const [offsets, setOffsets] = useState(
    rewindTo.map(({ partition, offset }) => `${partition}=${offset}`).join(),
  );
  const [isReviewing, setReviewing] = useState(isRewind);
  const target = targetOf(kind, time, offsets);
  const title = `Reset the offsets of ${idOf(name)}`;
  if (!isReviewing || typeof target === "string") {
    return (
      <OptionsDialog
        title={title}
        description="Choose where the consumer group resumes. Nothing changes until you confirm the plan."
        problem={typeof target === "string" ? target : undefined}
        onReview={() => setReviewing(true)}
        onClose={onClose}
      >
        <Choices label="Resume at" options={KINDS} value={kind} onChange={setKind} />
        {kind === "time" && <TimeField label="Time" value={time} onChange={setTime} />}
        {kind === "explicit" && (
          <TextField
            mono
            label="Offsets"
            hint="Pairs of partition=offset, such as 0=1500, 3=42."
            value={offsets}
            onChange={setOffsets}
          />
        )}
      </OptionsDialog>
    );
  }
  return (
    <ConfirmDialog
      wide
      title={title}
      description="All workers leave the consumer group, its offsets are moved, and it starts again."
      plan={() => api.consumers.restartConsumer({ name, target, dryRun: true })}
      phrase={idOf(name)}
      action="Reset offsets"
      run={async ({ seeks }) => {
        await api.consumers.restartConsumer({
          name,
          target: targetOfPlan(target, seeks),
          dryRun: false,
        });
        toast("The offset reset has begun.");
      }}
      onClose={onClose}
    >
      {({ seeks }) => (
        <>
          <Consequence seeks={seeks} />
          <PlanTable
            label="Plan"
            columns={SEEK_COLUMNS}
            rows={seeks}
            rowKey={({ partition }) => String(partition)}
          />
        </>
      )}
    </ConfirmDialog>
  );
}

function Consequence({ seeks }: { readonly seeks: readonly Seek[] }) {
  const total = (key: "skipped" | "repeated" | "lost"): bigint =>
    seeks.reduce((sum, seek) => sum + seek[key], 0n);
  const [skipped, repeated, lost] = [total("skipped"), total("repeated"), total("lost")];
  return (
    <Notice tone={skipped + lost > 0n ? "danger" : "info"}>
      {lost > 0n && (
        <strong>The log has deleted up to {plural(lost, "record")} that Weir had not stored. </strong>
      )}
      {skipped > 0n ? (
        <strong>Up to {plural(skipped, "record")} will be skipped and not stored.</strong>
      ) : (
        "No records will be skipped."
      )}{" "}
      {repeated > 0n &&
        `Up to ${plural(repeated, "record")} will be read again, and each event is stored only once.`}
    </Notice>
  );
}

/** Returns the target, or what is wrong with the input. */
function targetOf(kind: Kind, time: string, offsets: string): RestartTarget | string {
  if (kind === "time") {
    const value = fromTimeInput(time);
    return value === undefined ? "Enter a date and time." : { case: "time", value };
  }
  if (kind !== "explicit") return { case: kind, value: {} };
  const pairs = offsets.trim().split(/[\s,]+/);
  if (!pairs.every((pair) => /^\d{1,9}=\d{1,18}$/.test(pair))) return "Enter pairs of partition=offset.";
  const parsed = pairs
    .map((pair) => pair.split("="))
    .map(([partition, offset = ""]) => ({ partition: Number(partition), offset: BigInt(offset) }));
  return { case: "explicit", value: { offsets: parsed } };
}
