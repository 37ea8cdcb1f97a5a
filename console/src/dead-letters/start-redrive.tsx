import { useState } from "react";

import { api } from "../admin/clients.ts";
import { OptionsDialog } from "../admin/plan.tsx";
import { setParams, useUrlState } from "../lib/url-state.ts";
import { ConfirmDialog } from "../ui/forms/confirm-dialog.tsx";
import { Details } from "../ui/details.tsx";
import { Notice } from "../ui/feedback.tsx";
import { TextField } from "../ui/forms/fields.tsx";
import { RedriveSummary, scopeOf, skippedOf } from "./redrive-counts.tsx";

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
      run={async ({ redrive: plan, truncated }) => {
        const { redrive } = await api.deadLetters.startRedrive({ ...request, dryRun: false });
        // A redrive does not know its total, so the progress bar uses the plan's.
        const planned = (plan?.counts?.replayed ?? 0n) + skippedOf(plan?.counts);
        setParams({ name: redrive?.name, planned: truncated ? undefined : String(planned) });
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
