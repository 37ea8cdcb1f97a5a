import { Ellipsis, KeyRound, Pencil, Send, Trash2 } from "lucide-react";
import { useState } from "react";
import { Link, useLocation } from "wouter";

import { type Subscription } from "#gen/weir/v1/subscription_pb.ts";
import { countDroppedByDeletion } from "#frontend/deliveries/drops.ts";
import { api } from "../../admin/clients.ts";
import { useDropLimit } from "../../admin/use-drop-limit.ts";
import { href } from "../../lib/url-state.ts";
import { PauseButton } from "../../subscriptions/pause-button.tsx";
import { destinationOf } from "../../subscriptions/destinations/kinds.ts";
import { RotateDialog } from "../../subscriptions/secret.tsx";
import { formatDropped } from "../../subscriptions/status.tsx";
import { Button } from "../../ui/button.tsx";
import { ConfirmDialog } from "../../ui/forms/confirm-dialog.tsx";
import { Details } from "../../ui/details.tsx";
import { Menu, MenuItem } from "../../ui/menu.tsx";
import { toast } from "../../ui/toast.tsx";
import { ExampleDialog } from "./example.tsx";
import { addressOf, endpointLabel } from "./labels.tsx";

/** The controls of an endpoint. */
export function EndpointActions({ endpoint }: { readonly endpoint: Subscription }) {
  const { name } = endpoint;
  const [dialog, setDialog] = useState<"example" | "rotate" | "delete">();
  const [, navigate] = useLocation();
  const withDropLimit = useDropLimit(name);
  const { isPush, hasSigningKey } = destinationOf(endpoint);
  const close = (): void => setDialog(undefined);
  return (
    <>
      {isPush && (
        <Button icon={Send} onClick={() => setDialog("example")}>
          Send example
        </Button>
      )}
      {isPush && (
        <Link className="button button-default" href={href("/edit", { name })}>
          <Pencil />
          Edit
        </Link>
      )}
      <PauseButton subscription={endpoint} />
      <Menu trigger={<Button icon={Ellipsis} aria-label="More actions" />}>
        {hasSigningKey && (
          <MenuItem icon={KeyRound} onSelect={() => setDialog("rotate")}>
            Rotate signing key…
          </MenuItem>
        )}
        <MenuItem danger icon={Trash2} onSelect={() => setDialog("delete")}>
          Delete…
        </MenuItem>
      </Menu>
      {dialog === "example" && <ExampleDialog endpoint={endpoint} onClose={close} />}
      {dialog === "rotate" && (
        <RotateDialog name={name} title="Rotate the signing key" phrase="rotate" onClose={close} />
      )}
      {dialog === "delete" && (
        <ConfirmDialog
          title={`Delete ${endpointLabel(endpoint)}`}
          description={`It stops receiving events${hasSigningKey ? ", and its signing secret is lost" : ""}. Its unfinished or failed deliveries are dropped. This cannot be undone.`}
          plan={() => api.subscriptions.deleteSubscription({ name, validateOnly: true })}
          phrase="delete"
          action="Delete endpoint"
          run={({ subscription }) =>
            withDropLimit(countDroppedByDeletion(subscription!), (maxDroppedDeliveries) =>
              api.subscriptions.deleteSubscription({ name, maxDroppedDeliveries }),
            )
          }
          onSuccess={() => {
            toast("Endpoint deleted.");
            navigate("/", { replace: true });
          }}
          onClose={close}
        >
          {({ subscription = endpoint }) => (
            <Details
              items={[
                ["URL", <code>{addressOf(subscription)}</code>],
                ["Unfinished or failed deliveries", formatDropped(subscription)],
              ]}
            />
          )}
        </ConfirmDialog>
      )}
    </>
  );
}
