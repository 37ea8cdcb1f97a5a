import { RotateCcw, Trash2 } from "lucide-react";
import { useState } from "react";

import { api } from "../admin/clients.ts";
import { PlanTable } from "../admin/plan.tsx";
import { EventName, idOf, Text } from "../admin/values.tsx";
import { plural } from "../lib/format.ts";
import { Button } from "../ui/button.tsx";
import { ConfirmDialog } from "../ui/forms/confirm-dialog.tsx";
import { Notice } from "../ui/feedback.tsx";
import { toast } from "../ui/toast.tsx";

const ACTIONS = {
  requeue: {
    label: "Requeue",
    done: "requeued",
    call: api.outboxes.requeueOutboxEntries,
    description:
      "The relay tries again. Later events with the same partition key may already have been published.",
  },
  discard: {
    label: "Discard",
    done: "deleted permanently",
    call: api.outboxes.discardOutboxEntries,
    description: "The events are deleted from the outbox and never published. This cannot be undone.",
  },
} as const;

type Action = keyof typeof ACTIONS;

interface PoisonedActionsProps {
  /** The name of the outbox. */
  readonly parent: string;
  /** The names of the entries. If there are none, the buttons cover all poisoned entries. */
  readonly names: readonly string[];
  /** Follows the verb on each button, such as " all". */
  readonly suffix?: string;
  readonly size?: "default" | "small";
  readonly onDiscarded?: (() => void) | undefined;
}

/** The Requeue and Discard buttons for one poisoned entry, "outboxes/{id}/entries/{sequence}". */
export function OutboxEntryActions({
  name,
  ...rest
}: { readonly name: string } & Pick<PoisonedActionsProps, "size" | "onDiscarded">) {
  return <PoisonedActions parent={name.split("/", 2).join("/")} names={[name]} {...rest} />;
}

/** The Requeue and Discard buttons for poisoned entries of one outbox. */
export function PoisonedActions({
  parent,
  names,
  suffix = "",
  size = "default",
  onDiscarded,
}: PoisonedActionsProps) {
  const [action, setAction] = useState<Action>();
  return (
    <>
      <Button size={size} icon={RotateCcw} scope="admin.write" onClick={() => setAction("requeue")}>
        Requeue{suffix}…
      </Button>
      <Button size={size} icon={Trash2} scope="admin.write" onClick={() => setAction("discard")}>
        Discard{suffix}…
      </Button>
      {action && (
        <ConfirmDialog
          wide
          title={`${ACTIONS[action].label} poisoned entries of ${idOf(parent)}`}
          description={ACTIONS[action].description}
          plan={async () =>
            await ACTIONS[action].call({
              parent,
              names: [...names],
              allPoisoned: names.length === 0,
              dryRun: true,
            })
          }
          blocked={({ entries }) => (entries.length === 0 ? "There are no poisoned entries." : undefined)}
          phrase={action}
          action={ACTIONS[action].label}
          run={async (plan) => {
            // Entries that were poisoned after the plan was shown have not been confirmed.
            const confirmed = plan.entries.map(({ name }) => name);
            const { entries } = await ACTIONS[action].call({ parent, names: confirmed, dryRun: false });
            toast(`${plural(entries.length, "entry", "entries")} ${ACTIONS[action].done}.`);
            if (action === "discard") onDiscarded?.();
          }}
          onClose={() => setAction(undefined)}
        >
          {({ entries, truncated }) => (
            <>
              <Notice tone={action === "discard" ? "danger" : "info"}>
                {plural(entries.length, "entry", "entries")} will be {ACTIONS[action].done}.{" "}
                {truncated && "There are more. Repeat this for the rest."}
              </Notice>
              <PlanTable
                label="Plan"
                rows={entries}
                rowKey={({ name }) => name}
                columns={[
                  { header: "Entry", width: 80, cell: ({ name }) => idOf(name) },
                  { header: "Event", cell: ({ event }) => <EventName name={event} /> },
                  {
                    header: "Last error",
                    cell: ({ lastError }) => <Text className="muted">{lastError}</Text>,
                  },
                ]}
              />
            </>
          )}
        </ConfirmDialog>
      )}
    </>
  );
}
