import { useMutation } from "@tanstack/react-query";
import { useState } from "react";

import { ErasureState } from "#gen/weir/admin/v1/erasure_pb.ts";
import { api } from "../admin/clients.ts";
import { OptionsDialog, PlanTable } from "../admin/plan.tsx";
import { EventName } from "../admin/values.tsx";
import { setParams } from "../lib/url-state.ts";
import { ConfirmDialog } from "../ui/forms/confirm-dialog.tsx";
import { Notice } from "../ui/feedback.tsx";
import { Checkbox, TextField } from "../ui/forms/fields.tsx";
import { FormError } from "../ui/forms/form-error.tsx";
import { DryRunDialog, useErasure } from "./progress.tsx";
import { ErasureSummary } from "./summary.tsx";

const TITLE = "Erase events";
const MAX_UNCONFIRMED = 10_000n;
const COLUMNS = [{ header: "The first events", cell: (name: string) => <EventName name={name} /> }];

/** Starts an erasure. The filter or the text usually names a person, so both stay out of the URL and the browser's history. */
export function StartErasureDialog({ onClose }: { readonly onClose: () => void }) {
  const [filter, setFilter] = useState("");
  const [text, setText] = useState("");
  const [reason, setReason] = useState("");
  const [isReviewing, setReviewing] = useState(false);
  const [cancelDeliveries, setCancelDeliveries] = useState(false);
  const isByText = text.trim() !== "";
  const request = { ...(isByText ? { containing: { text, filter } } : { filter }), reason };
  const job = useMutation({
    mutationFn: () => api.erasures.startErasure({ ...request, dryRun: true }),
    onSuccess: () => setReviewing(true),
  });
  const progress = useErasure(isReviewing && isByText ? (job.data?.erasure?.name ?? "") : "");
  const dryRun = isByText ? (progress.data ?? job.data)?.erasure : undefined;
  if (!isReviewing) {
    return (
      <OptionsDialog
        title={TITLE}
        description="Removes the payload, subject and extensions of every matching event. Its source, id, type and time stay."
        problem={isByText || filter.trim() !== "" ? undefined : "Enter a text or a filter."}
        onReview={() => {
          // Consent holds only for the plan with which it was given.
          setCancelDeliveries(false);
          if (!isByText) setReviewing(true);
          else if (!job.isPending) job.mutate();
        }}
        onClose={onClose}
      >
        <TextField
          label="Containing"
          hint="A text to find in any case or escaping. Every event is read, which can take long."
          placeholder="a@example.com"
          autoFocus
          autoComplete="off"
          mono
          value={text}
          onChange={setText}
        />
        <TextField
          label="Filter"
          hint="With a text, the filter narrows the events to read. The text and the filter are kept only while the erasure runs."
          placeholder='data.customer.email = "a@example.com"'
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
        <FormError error={job.error} values={request} />
      </OptionsDialog>
    );
  }
  if (dryRun !== undefined && dryRun.state !== ErasureState.COMPLETED)
    return (
      <DryRunDialog
        title={TITLE}
        dryRun={dryRun}
        error={progress.error}
        onClose={() => setReviewing(false)}
      />
    );
  return (
    <ConfirmDialog
      title={TITLE}
      description="This cannot be undone. While these events have deliveries that are unfinished or failed, nothing is erased unless you choose to cancel them."
      plan={async () =>
        dryRun === undefined
          ? api.erasures.startErasure({ ...request, dryRun: true })
          : { erasure: dryRun, examples: dryRun.examples }
      }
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
          ...request,
          dryRun: false,
          cancelDeliveries,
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
          <Checkbox
            label="Cancel unfinished or failed deliveries, so that they are never sent"
            checked={cancelDeliveries}
            onChange={setCancelDeliveries}
          />
          {!isByText && (
            <Notice>
              A filter is exact. It can miss another letter case, another field, a member's name, a URL
              parameter, JSON inside a string, and a payload that is not searchable. To look for a text in
              every event, use Containing. You also need it for the JSON in a form's field payload, as from
              GitHub, if Weir 0.12 or older stored the event.
            </Notice>
          )}
          {examples.length > 0 && (
            <PlanTable label="The first events" columns={COLUMNS} rows={examples} rowKey={(name) => name} />
          )}
        </>
      )}
    </ConfirmDialog>
  );
}
