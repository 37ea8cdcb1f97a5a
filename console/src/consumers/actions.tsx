import { Ellipsis, Eraser, Pause, Play, RotateCcw, Square } from "lucide-react";
import { useState } from "react";

import { type Consumer, DesiredState } from "#gen/weir/admin/v1/consumer_pb.ts";
import { ActionButton } from "../admin/action-button.tsx";
import { api } from "../admin/clients.ts";
import { PlanTable } from "../admin/plan.tsx";
import { Count, idOf } from "../admin/values.tsx";
import { Button } from "../ui/button.tsx";
import { ConfirmDialog } from "../ui/forms/confirm-dialog.tsx";
import { Menu, MenuItem } from "../ui/menu.tsx";
import { toast } from "../ui/toast.tsx";
import { RestartDialog } from "./restart-dialog.tsx";

/** The controls of a consumer group. */
export function ConsumerActions({ consumer }: { readonly consumer: Consumer }) {
  const { name, desiredState } = consumer;
  const [dialog, setDialog] = useState<"restart" | "clear">();
  const close = (): void => setDialog(undefined);
  const isStopped = desiredState === DesiredState.STOPPED;
  const restarting = desiredState === DesiredState.RESTARTING ? "An offset reset is in progress." : undefined;
  return (
    <>
      {desiredState === DesiredState.PAUSED && (
        <ActionButton
          variant="primary"
          icon={Play}
          scope="admin.write"
          run={() => api.consumers.resumeConsumer({ name })}
          done="The consumer group is resuming."
        >
          Resume
        </ActionButton>
      )}
      {(desiredState === DesiredState.RUNNING || restarting !== undefined) && (
        <ActionButton
          icon={Pause}
          scope="admin.write"
          disabledReason={restarting}
          warning="While the consumer group is paused, Weir accepts events but does not store them or create their deliveries. The events wait in the event log until you resume the consumer group."
          run={() => api.consumers.pauseConsumer({ name })}
          done="The consumer group is pausing."
        >
          Pause
        </ActionButton>
      )}
      {isStopped ? (
        <ActionButton
          key="start"
          variant="primary"
          icon={Play}
          scope="admin.write"
          run={() => api.consumers.startConsumer({ name })}
          done="The consumer group is starting."
        >
          Start
        </ActionButton>
      ) : (
        <ActionButton
          key="stop"
          icon={Square}
          scope="admin.write"
          warning="While the consumer group is stopped, Weir accepts events but does not store them. Stopping also abandons an offset reset that is in progress."
          run={() => api.consumers.stopConsumer({ name })}
          done="The consumer group is stopping."
        >
          Stop
        </ActionButton>
      )}
      <Button
        icon={RotateCcw}
        scope="admin.write"
        disabledReason={restarting}
        onClick={() => setDialog("restart")}
      >
        Reset offsets…
      </Button>
      <Menu trigger={<Button icon={Ellipsis} aria-label="More actions" />}>
        <MenuItem
          danger
          icon={Eraser}
          scope="admin.write"
          disabledReason={isStopped ? undefined : "Stop the consumer group first."}
          onSelect={() => setDialog("clear")}
        >
          Clear checkpoints…
        </MenuItem>
      </Menu>
      {dialog === "restart" && <RestartDialog consumer={consumer} onClose={close} />}
      {dialog === "clear" && <ClearDialog name={name} onClose={close} />}
    </>
  );
}

function ClearDialog({ name, onClose }: { readonly name: string; readonly onClose: () => void }) {
  return (
    <ConfirmDialog
      title={`Clear the checkpoints of ${idOf(name)}`}
      description="Use this for a consumer group that is being retired. Its committed offsets, events and dead letters remain."
      plan={() => api.consumers.clearCheckpoints({ name, dryRun: true })}
      blocked={({ cleared }) => (cleared.length === 0 ? "The consumer group has no checkpoints." : undefined)}
      phrase={idOf(name)}
      action="Clear checkpoints"
      run={() =>
        api.consumers.clearCheckpoints({ name, dryRun: false }).then(() => toast("Checkpoints cleared."))
      }
      onClose={onClose}
    >
      {({ cleared }) => (
        <PlanTable
          label="Plan"
          rows={cleared}
          rowKey={({ topic, partition }) => `${topic}:${partition}`}
          columns={[
            { header: "Partition", width: 90, cell: ({ partition }) => partition },
            { header: "Checkpoint", align: "right", cell: ({ stored }) => <Count value={stored} /> },
            {
              header: "Resumes at",
              align: "right",
              cell: ({ committed }) => (committed === undefined ? "Log start" : <Count value={committed} />),
            },
          ]}
        />
      )}
    </ConfirmDialog>
  );
}
