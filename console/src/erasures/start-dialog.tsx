import { useState } from "react";

import { api } from "../admin/clients.ts";
import { OptionsDialog, PlanTable } from "../admin/plan.tsx";
import { EventName } from "../admin/values.tsx";
import { setParams } from "../lib/url-state.ts";
import { ConfirmDialog } from "../ui/confirm-dialog.tsx";
import { TextField } from "../ui/fields.tsx";
import { ErasureSummary } from "./summary.tsx";

const TITLE = "Erase events";
const MAX_UNCONFIRMED = 10_000n;
const COLUMNS = [{ header: "The first events", cell: (name: string) => <EventName name={name} /> }];

/** Starts an erasure. The filter usually names a person, so it stays out of the URL and the browser's history. */
export function StartErasureDialog({ onClose }: { readonly onClose: () => void }) {
  const [filter, setFilter] = useState("");
  const [reason, setReason] = useState("");
  const [isReviewing, setReviewing] = useState(false);
  if (!isReviewing) {
    return (
      <OptionsDialog
        title={TITLE}
        description="Removes the payload, subject and extensions of every matching event. Its source, id, type and time stay."
        problem={filter.trim() === "" ? "Enter a filter." : undefined}
        onReview={() => setReviewing(true)}
        onClose={onClose}
      >
        <TextField
          label="Filter"
          hint="It is kept only while the erasure runs."
          placeholder='data.customer.email = "a@example.com"'
          autoFocus
          autoComplete="off"
          mono
          value={filter}
          onChange={setFilter}
        />
        <TextField
          label="Reason"
          hint="Such as a ticket number. It is kept, so do not name the person."
          value={reason}
          onChange={setReason}
        />
      </OptionsDialog>
    );
  }
  return (
    <ConfirmDialog
      title={TITLE}
      description="This cannot be undone. Deliveries of these events that are waiting or have failed are cancelled."
      plan={() => api.erasures.startErasure({ filter, reason, dryRun: true })}
      blocked={({ erasure }) => {
        const { events, deadLetters, unstoredRecords } = erasure!.counts!;
        return events + deadLetters + unstoredRecords > 0n ? undefined : "Nothing matches.";
      }}
      phrase="erase"
      action="Erase"
      run={async (plan) => {
        const { events } = plan.erasure!.counts!;
        const confirmation = events > MAX_UNCONFIRMED && { expectedCount: events };
        const { erasure } = await api.erasures.startErasure({
          filter,
          reason,
          dryRun: false,
          ...confirmation,
        });
        setParams({ name: erasure!.name });
      }}
      onSuccess={onClose}
      onClose={() => setReviewing(false)}
    >
      {({ erasure, examples }) => (
        <>
          <ErasureSummary erasure={erasure!} />
          {examples.length > 0 && (
            <PlanTable label="The first events" columns={COLUMNS} rows={examples} rowKey={(name) => name} />
          )}
        </>
      )}
    </ConfirmDialog>
  );
}
