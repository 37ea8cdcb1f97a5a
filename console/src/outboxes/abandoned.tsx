import { useState } from "react";

import { type Outbox } from "#gen/weir/admin/v1/outbox_pb.ts";
import { api } from "../admin/clients.ts";
import { idOf } from "../admin/values.tsx";
import { setParams } from "../lib/url-state.ts";
import { Button } from "../ui/button.tsx";
import { Notice } from "../ui/feedback.tsx";
import { ConfirmDialog } from "../ui/forms/confirm-dialog.tsx";
import { Time } from "../ui/time.tsx";
import { toast } from "../ui/toast.tsx";
import { isUnlisted } from "./status.tsx";

/** The databases of an outbox that are no longer relayed, with a button that forgets them. */
export function AbandonedNotice({ outbox }: { readonly outbox: Outbox }) {
  const [isConfirming, setConfirming] = useState(false);
  const { name, abandonedDatabases } = outbox;
  const databases = abandonedDatabases.map(({ address, lastRelayTime }) => (
    <p key={address}>
      The database {address} was last relayed <Time value={lastRelayTime} relative />, and events may be
      waiting there.
    </p>
  ));
  return (
    <>
      <Notice
        tone="danger"
        action={
          <Button scope="admin.write" onClick={() => setConfirming(true)}>
            Forget…
          </Button>
        }
      >
        {databases}
        <p>
          To publish them, add the database to <code>WEIR_OUTBOXES</code>{" "}
          {isUnlisted(outbox) ? "again" : "under another id"}.
        </p>
      </Notice>
      {isConfirming && (
        <ConfirmDialog
          title={`Forget what ${idOf(name)} no longer relays`}
          description="Weir stops reporting the problem. Entries that are waiting stay unpublished."
          plan={() => Promise.resolve(name)}
          phrase="forget"
          action="Forget"
          run={async () => {
            await api.outboxes.forgetOutbox({ name });
            toast("Forgotten.");
            if (isUnlisted(outbox)) setParams({ name: "" }, { replace: true });
          }}
          onClose={() => setConfirming(false)}
        >
          {() => databases}
        </ConfirmDialog>
      )}
    </>
  );
}
