import { Ban, Ellipsis, FastForward, History, KeyRound, Pencil, Trash2 } from "lucide-react";
import { useState } from "react";
import { useLocation } from "wouter";

import { type Subscription } from "#gen/weir/v1/subscription_pb.ts";
import { describeRetried } from "#frontend/deliveries/backlog.ts";
import { countDroppedByDeletion } from "#frontend/deliveries/drops.ts";
import { hasDeliveries, isExpectation } from "#frontend/deliveries/expectations.ts";
import { tenantIdIn } from "#sdk/index.ts";
import { ActionButton } from "../admin/action-button.tsx";
import { useDropLimit } from "../admin/use-drop-limit.ts";
import { api } from "../admin/clients.ts";
import { idOf } from "../admin/values.tsx";
import { useMissingScope } from "../auth/session.ts";
import { href } from "../lib/url-state.ts";
import { Button } from "../ui/button.tsx";
import { ConfirmDialog } from "../ui/forms/confirm-dialog.tsx";
import { Details } from "../ui/details.tsx";
import { Menu, MenuItem } from "../ui/menu.tsx";
import { toast } from "../ui/toast.tsx";
import { CancelDialog } from "./cancel-dialog.tsx";
import { destinationOf } from "./destinations/kinds.ts";
import { ExpectationText } from "./expectations/summary.tsx";
import { describeQueueWaitWith, readAfterRetry } from "./queue-wait.tsx";
import { subscriptionLabel } from "./names.ts";
import { PauseButton } from "./pause-button.tsx";
import { RecoverDialog } from "./recover-dialog.tsx";
import { RotateDialog } from "./secret.tsx";
import { formatDropped } from "./status.tsx";
import { TenantNotice } from "./tenant-notice.tsx";
import { TestButton } from "./test-button.tsx";

const WRITE = "subscriptions.write";

/** The controls of a subscription. */
export function SubscriptionActions({ subscription }: { readonly subscription: Subscription }) {
  const { name } = subscription;
  const [dialog, setDialog] = useState<"recover" | "cancel" | "rotate" | "delete">();
  const [, navigate] = useLocation();
  const cannotRead = useMissingScope("events.read");
  const { isPush, hasSigningKey } = destinationOf(subscription);
  const close = (): void => setDialog(undefined);
  return (
    <>
      <PauseButton subscription={subscription} scope={WRITE} />
      {isPush && <TestButton subscription={subscription} />}
      {Boolean(subscription.health?.backlog) && !isExpectation(subscription) && (
        <ActionButton
          icon={FastForward}
          scope={WRITE}
          run={() => retryWaiting(name)}
          done={(outcome) =>
            outcome + (subscription.health?.failed ? " To retry the failed deliveries, use Recover." : "")
          }
        >
          Retry now
        </ActionButton>
      )}
      {hasDeliveries(subscription) && (
        <Button icon={History} scope={WRITE} disabledReason={cannotRead} onClick={() => setDialog("recover")}>
          Recover…
        </Button>
      )}
      <Button
        icon={Pencil}
        scope={WRITE}
        disabledReason={cannotRead}
        onClick={() => navigate(href("/subscriptions", { name, edit: "1" }))}
      >
        Edit
      </Button>
      <Menu trigger={<Button icon={Ellipsis} aria-label="More actions" />}>
        {hasSigningKey && (
          <MenuItem icon={KeyRound} scope={WRITE} onSelect={() => setDialog("rotate")}>
            Rotate signing key…
          </MenuItem>
        )}
        {hasDeliveries(subscription) && (
          <MenuItem icon={Ban} scope={WRITE} disabledReason={cannotRead} onSelect={() => setDialog("cancel")}>
            Cancel deliveries…
          </MenuItem>
        )}
        <MenuItem danger icon={Trash2} scope={WRITE} onSelect={() => setDialog("delete")}>
          Delete…
        </MenuItem>
      </Menu>
      {dialog === "recover" && <RecoverDialog name={name} onClose={close} />}
      {dialog === "cancel" && <CancelDialog subscription={subscription} onClose={close} />}
      {dialog === "rotate" && (
        <RotateDialog
          name={name}
          title={`Rotate the signing key of ${subscriptionLabel(name)}`}
          phrase={idOf(name)}
          onClose={close}
        />
      )}
      {dialog === "delete" && <DeleteDialog name={name} onClose={close} />}
    </>
  );
}

/** Makes a subscription's retries due, and returns what to tell the user. */
async function retryWaiting(name: string): Promise<string> {
  const retried = await api.deliveries.retryWaitingDeliveries({ subscription: name });
  const wait = describeQueueWaitWith(await readAfterRetry(name), "To end the wait, use Send now.");
  return describeRetried({ ...retried, waitingFor: wait || retried.waitingFor });
}

function DeleteDialog({ name, onClose }: { readonly name: string; readonly onClose: () => void }) {
  const [, navigate] = useLocation();
  const withDropLimit = useDropLimit();
  return (
    <ConfirmDialog
      title={`Delete ${subscriptionLabel(name)}`}
      description="It stops getting events, its unfinished deliveries are cancelled, its failed ones can no longer be retried, and any signing keys are lost. This cannot be undone."
      plan={() => api.subscriptions.deleteSubscription({ name, validateOnly: true })}
      phrase={idOf(name)}
      action="Delete subscription"
      run={({ subscription }) =>
        withDropLimit(countDroppedByDeletion(subscription!), (maxDroppedDeliveries) =>
          api.subscriptions.deleteSubscription({ name, maxDroppedDeliveries }),
        )
      }
      onSuccess={() => {
        toast("Subscription deleted.");
        navigate(href("/subscriptions", { tenant: tenantIdIn(name) }), { replace: true });
      }}
      onClose={onClose}
    >
      {({ subscription }) =>
        subscription && (
          <>
            <TenantNotice name={name}>The endpoint will disappear from its portal.</TenantNotice>
            <Details
              items={[
                isExpectation(subscription)
                  ? ["Expectation", <ExpectationText subscription={subscription} />]
                  : ["Destination", <code>{destinationOf(subscription).address}</code>],
                ["Unfinished or failed deliveries", <strong>{formatDropped(subscription)}</strong>],
              ]}
            />
          </>
        )
      }
    </ConfirmDialog>
  );
}
