import { useQuery } from "@tanstack/react-query";
import { useState } from "react";

import { RecoveryMode } from "#gen/weir/v1/delivery_pb.ts";
import { formatTenantName } from "#sdk/index.ts";
import { listAllSubscriptions } from "../admin/clients.ts";
import { Choices, OptionsDialog } from "../admin/plan.tsx";
import { requiredTenant } from "../filter/conditions.ts";
import { subscriptionLabel } from "../subscriptions/names.ts";
import { type Mode, MODES, RecoveryPlan } from "../subscriptions/recover-dialog.tsx";
import { Range } from "../subscriptions/recovery.tsx";
import { Details } from "../ui/details.tsx";
import { ErrorNotice } from "../ui/feedback.tsx";
import { Select } from "../ui/forms/fields.tsx";
import { useSearchTime } from "./queries.ts";
import { selectionOf } from "./selection.ts";
import { type View } from "./view.ts";

interface SendToDialogProps {
  readonly view: View;
  readonly onClose: () => void;
}

/** Sends the events of a search to a subscription, with a recovery. */
export default function SendToDialog({ view, onClose }: SendToDialogProps) {
  const time = useSearchTime(view);
  const [selection] = useState(() => selectionOf(view, time?.now ?? Date.now()));
  const [name, setName] = useState("");
  const [mode, setMode] = useState<Mode>("ALL");
  const [isReviewing, setReviewing] = useState(false);
  const tenant = requiredTenant(view.filter);
  const { data: subscriptions = [], error } = useQuery({
    queryKey: ["send-to", tenant],
    queryFn: async ({ signal }) => [
      ...(tenant === "" ? [] : await listAllSubscriptions(signal, { parent: formatTenantName(tenant) })),
      ...(await listAllSubscriptions(signal)),
    ],
  });
  // A search goes by event time, so here the failed and cancelled deliveries do too.
  const request = { subscription: name, mode: RecoveryMode[mode], ...selection };
  if (isReviewing) return <RecoveryPlan request={request} onClose={onClose} />;
  const ownFilter = subscriptions.find((each) => each.name === name)?.filter;
  // Without a filter, failed deliveries are retried whatever their events.
  const isFiltered = mode !== "FAILED" || selection.filter !== "";
  return (
    <OptionsDialog
      title="Send these events to a subscription"
      description={`${isFiltered ? "The subscription gets only the events that its own filter matches. " : ""}Nothing is sent until you confirm the plan.`}
      problem={name === "" ? "Choose a subscription." : undefined}
      onReview={() => setReviewing(true)}
      onClose={onClose}
    >
      <Select
        label="Subscription"
        hint={tenant === "" ? "To see a tenant's subscriptions, limit the search to that tenant." : undefined}
        options={[
          { value: "", label: "Choose…" },
          ...subscriptions.map((each) => ({ value: each.name, label: subscriptionLabel(each.name) })),
        ]}
        value={name}
        onChange={setName}
      />
      <ErrorNotice error={error} />
      <Details
        items={[
          [
            "Range",
            <>
              <Range {...request} />
              {!selection.until &&
                (view.asOf === "" ? "on, including those that came after the search" : "on")}
            </>,
          ],
          ["Search", selection.filter && <code>{selection.filter}</code>],
          ["Subscription's filter", ownFilter && <code>{ownFilter}</code>],
        ]}
      />
      <Choices label="What to send" options={MODES} value={mode} onChange={setMode} />
    </OptionsDialog>
  );
}
