import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { type ReactNode, useState } from "react";

import { formatOf } from "#core/signatures/scheme.ts";
import { HOUR_MS } from "#core/time-units.ts";
import { type Webhook } from "#gen/weir/v1/subscription_pb.ts";
import { api } from "../admin/clients.ts";
import { ConfirmDialog } from "../ui/forms/confirm-dialog.tsx";
import { CodeBlock, Details } from "../ui/details.tsx";
import { ShownOnceDialog } from "../ui/shown-once.tsx";
import { Notice } from "../ui/feedback.tsx";
import { Select, TextField } from "../ui/forms/fields.tsx";
import { useRotationCheck } from "../ui/forms/use-edit.tsx";
import { toast } from "../ui/toast.tsx";
import { destinationOf, webhookOf } from "./destinations/kinds.ts";
import { extraSchemeOf } from "./destinations/webhook-sender.tsx";
import { TenantNotice } from "./tenant-notice.tsx";

const OVERLAPS = [
  { value: "0", label: "Not at all (the key has leaked)" },
  { value: "1", label: "1 hour" },
  { value: "24", label: "24 hours" },
  { value: "168", label: "7 days" },
];

interface SecretDialogProps {
  readonly secret: string;
  readonly onDone: () => void;
  /** Says how to use the secret. */
  readonly help?: ReactNode;
  /** Something else that the user must not miss. */
  readonly note?: string | undefined;
}

/** Shows a new signing secret. */
export function SecretDialog({ secret, onDone, help, note }: SecretDialogProps) {
  return (
    <ShownOnceDialog
      wide={help !== undefined}
      title="Save the signing secret"
      description="The endpoint needs it to verify the signature of each request."
      onSaved={onDone}
    >
      <CodeBlock label="Signing secret" text={secret} />
      <Notice tone="warning">It is shown only once. If you lose it, rotate the key.</Notice>
      {note !== undefined && <Notice tone="warning">{note}</Notice>}
      {help}
    </ShownOnceDialog>
  );
}

interface RotateDialogProps {
  readonly name: string;
  readonly title: string;
  /** What the user must type. */
  readonly phrase: string;
  readonly onClose: () => void;
}

/** Replaces a webhook's signing key, and shows the new secret. */
export function RotateDialog({ name, title, phrase, onClose }: RotateDialogProps) {
  const [hours, setHours] = useState("24");
  const [given, setGiven] = useState("");
  const [isExtra, setExtra] = useState(false);
  const [newSecret, setNewSecret] = useState<string>();
  const checkUnchanged = useRotationCheck();
  if (newSecret !== undefined) return <SecretDialog secret={newSecret} onDone={onClose} />;
  return (
    <ConfirmDialog
      title={title}
      description="During the overlap, requests are signed with both the old and the new key. After it, a receiver that has only the old key rejects them."
      plan={() => api.subscriptions.getSubscription({ name })}
      phrase={phrase}
      action="Rotate key"
      run={async ({ subscription: opened }) => {
        // Without a secret, the call would rotate the signing key instead.
        if (isExtra && given.trim() === "") throw new Error("Enter the new secret.");
        const { subscription: latest } = await api.subscriptions.getSubscription({ name });
        checkUnchanged(opened!.etag, latest!.etag);
        const overlap = durationFromMs(Number(hours) * HOUR_MS);
        const secret = isExtra ? { extraSecret: given.trim() } : { secret: given.trim() };
        return api.subscriptions.rotateSecret({ name, overlap, ...secret });
      }}
      onSuccess={({ secret }) => {
        if (secret !== "" && given.trim() === "") return setNewSecret(secret);
        toast(
          secret === "" && !isExtra ? "Key rotated. The new public key is under Settings." : "Key rotated.",
        );
        onClose();
      }}
      onClose={onClose}
    >
      {({ subscription }) => (
        <>
          <TenantNotice name={name}>You must pass on the new key yourself.</TenantNotice>
          <Details
            items={[["Endpoint", subscription && <code>{destinationOf(subscription).address}</code>]]}
          />
          <KeyChoice webhook={webhookOf(subscription)} isExtra={isExtra} onChange={setExtra} />
          <Select
            label="Keep signing with the old key for"
            options={OVERLAPS}
            value={hours}
            onChange={setHours}
          />
          {(isExtra || webhookOf(subscription)?.publicKey === "") && (
            <TextField
              mono
              label="New secret"
              placeholder={isExtra ? undefined : "whsec_…"}
              hint={isExtra ? undefined : "Leave it empty to get a random secret."}
              value={given}
              onChange={setGiven}
            />
          )}
          {hours === "0" && (
            <Notice tone="warning">The endpoint cannot verify requests until it has the new key.</Notice>
          )}
        </>
      )}
    </ConfirmDialog>
  );
}

interface KeyChoiceProps {
  readonly webhook: Webhook | undefined;
  readonly isExtra: boolean;
  readonly onChange: (isExtra: boolean) => void;
}

/** Asks which key to rotate if a webhook has two, and says if its extra signature cannot use an old and a new one at once. */
function KeyChoice({ webhook, isExtra, onChange }: KeyChoiceProps) {
  const scheme = webhook && extraSchemeOf(webhook);
  if (scheme === undefined) return null;
  const { header, separator } = formatOf(scheme);
  const { hasSecret } = webhook!.extraSignature!;
  return (
    <>
      {hasSecret && (
        <Select
          label="Key to rotate"
          options={[
            { value: "standard", label: "The key of webhook-signature" },
            { value: "extra", label: `The secret of ${header}` },
          ]}
          value={isExtra ? "extra" : "standard"}
          onChange={(value) => onChange(value === "extra")}
        />
      )}
      {separator === undefined && (isExtra || !hasSecret) && (
        <Notice>
          {header} has room for one signature, so it uses the old key until the overlap ends. Make the
          endpoint accept both.
        </Notice>
      )}
    </>
  );
}
