import { useState } from "react";

import { api } from "../admin/clients.ts";
import { OptionsDialog } from "../admin/plan.tsx";
import { setParams, useUrlState } from "../lib/url-state.ts";
import { ConfirmDialog } from "../ui/forms/confirm-dialog.tsx";
import { Details } from "../ui/details.tsx";
import { Notice } from "../ui/feedback.tsx";
import { TextField } from "../ui/forms/fields.tsx";
import { RedriveSummary, scopeOf } from "./redrive-counts.tsx";

const TITLE = "Start a redrive";
const DESCRIPTION =
  "A worker replays every matching unresolved dead letter, oldest first. Conflicts are left out unless you choose that reason in the list.";

/** Starts a redrive of the dead letters that match the filter in the URL. */
export function StartRedriveDialog({ onClose }: { readonly onClose: () => void }) {
  const [[filter], [reason]] = [useUrlState("filter"), useUrlState("reason")];
  const [rate, setRate] = useState("1000");
  const [isReviewing, setReviewing] = useState(false);
  const request = { filter, reason, maxPerSecond: Number(rate) };
  if (!isReviewing) {
    const problem =
      /^[1-9]\d*$/.test(rate) && Number(rate) <= 100_000 ? undefined : "Enter a number from 1 to 100000.";
    return (
      <OptionsDialog
        title={TITLE}
        description={DESCRIPTION}
        problem={problem}
        onReview={() => setReviewing(true)}
        onClose={onClose}
      >
        <Details items={[["Covers", scopeOf(request)]]} />
        <TextField
          label="Records per second, at most"
          inputMode="numeric"
          value={rate}
          onChange={setRate}
          error={problem}
        />
      </OptionsDialog>
    );
  }
  return (
    <ConfirmDialog
      title={TITLE}
      description="You can pause or cancel it, but replays cannot be undone."
      plan={() => api.deadLetters.startRedrive({ ...request, dryRun: true })}
      blocked={({ redrive, truncated }) =>
        redrive?.counts?.replayed || truncated ? undefined : "There is nothing to replay."
      }
      phrase="redrive"
      action="Start redrive"
      run={async ({ redrive: plan }) => {
        const { snapshotTime } = plan!;
        const { redrive } = await api.deadLetters.startRedrive({ ...request, snapshotTime, dryRun: false });
        setParams({ name: redrive?.name });
      }}
      onClose={onClose}
    >
      {({ redrive, truncated }) => (
        <>
          {redrive && <RedriveSummary redrive={redrive} />}
          {truncated && (
            <Notice tone="warning">Counting reached its time limit. The real numbers are higher.</Notice>
          )}
          {!truncated && !redrive?.counts?.replayed && <Notice>There is nothing to replay.</Notice>}
        </>
      )}
    </ConfirmDialog>
  );
}
