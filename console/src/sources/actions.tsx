import { Ellipsis, Forward, KeyRound, Pencil, Trash2 } from "lucide-react";
import { useState } from "react";
import { useLocation } from "wouter";

import { type Source } from "#gen/weir/v1/source_pb.ts";
import { api } from "../admin/clients.ts";
import { idOf } from "../admin/values.tsx";
import { useMissingScope } from "../auth/session.ts";
import { Button } from "../ui/button.tsx";
import { ConfirmDialog } from "../ui/forms/confirm-dialog.tsx";
import { Details } from "../ui/details.tsx";
import { Menu, MenuItem } from "../ui/menu.tsx";
import { Time } from "../ui/time.tsx";
import { toast } from "../ui/toast.tsx";
import { EditDialog } from "./form.tsx";
import { ForwardDialog } from "./forward-dialog.tsx";
import { RotateDialog } from "./secret.tsx";

const WRITE = "sources.write";

/** The controls of a source. */
export function SourceActions({ source }: { readonly source: Source }) {
  const [dialog, setDialog] = useState<"forward" | "edit" | "rotate" | "delete">();
  const [cannotRead, cannotPublish] = [useMissingScope("events.read"), useMissingScope("events.write")];
  const close = (): void => setDialog(undefined);
  return (
    <>
      <Button
        icon={Forward}
        scope="subscriptions.write"
        disabledReason={cannotRead}
        onClick={() => setDialog("forward")}
      >
        Forward to a handler…
      </Button>
      <Button icon={Pencil} scope={WRITE} onClick={() => setDialog("edit")}>
        Edit
      </Button>
      <Menu trigger={<Button icon={Ellipsis} aria-label="More actions" />}>
        <MenuItem
          icon={KeyRound}
          scope={WRITE}
          disabledReason={cannotPublish}
          onSelect={() => setDialog("rotate")}
        >
          Rotate secret…
        </MenuItem>
        <MenuItem danger icon={Trash2} scope={WRITE} onSelect={() => setDialog("delete")}>
          Delete…
        </MenuItem>
      </Menu>
      {dialog === "forward" && <ForwardDialog source={source} onClose={close} />}
      {dialog === "edit" && <EditDialog source={source} onClose={close} />}
      {dialog === "rotate" && <RotateDialog source={source} onClose={close} />}
      {dialog === "delete" && <DeleteDialog name={source.name} onClose={close} />}
    </>
  );
}

function DeleteDialog({ name, onClose }: { readonly name: string; readonly onClose: () => void }) {
  const [, navigate] = useLocation();
  return (
    <ConfirmDialog
      title={`Delete ${idOf(name)}`}
      description="Its URL stops working, and its secret and rejections are lost. Its events and the subscriptions that forward them stay. This cannot be undone."
      plan={() => api.sources.getSource({ name })}
      phrase={idOf(name)}
      action="Delete inbound webhook"
      run={({ source }) => api.sources.deleteSource({ name, etag: source?.etag ?? "" })}
      onSuccess={() => {
        toast("Inbound webhook deleted.");
        navigate("/sources", { replace: true });
      }}
      onClose={onClose}
    >
      {({ source }) => (
        <Details
          items={[
            ["URL", <code>{source?.url}</code>],
            ["Last accepted", <Time value={source?.health?.lastAcceptTime} relative />],
          ]}
        />
      )}
    </ConfirmDialog>
  );
}
