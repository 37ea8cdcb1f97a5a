import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { useState } from "react";

import { Provider } from "#gen/weir/v1/signature_pb.ts";
import { type Source } from "#gen/weir/v1/source_pb.ts";
import { warnOfSecret } from "#frontend/sources/hints.ts";
import { api } from "../admin/clients.ts";
import { idOf } from "../admin/values.tsx";
import { Button, CopyButton } from "../ui/button.tsx";
import { Notice } from "../ui/feedback.tsx";
import { Select, TextField } from "../ui/fields.tsx";
import { FormDialog } from "../ui/form-dialog.tsx";
import { toast } from "../ui/toast.tsx";

const OVERLAPS = [
  { value: "0", label: "Not at all (it is wrong or has leaked)" },
  { value: "1", label: "1 hour" },
  { value: "24", label: "24 hours" },
  { value: "168", label: "7 days" },
];

/** In the form of Standard Webhooks, which the other schemes take as text. */
function randomSecret(): string {
  return `whsec_${btoa(String.fromCodePoint(...crypto.getRandomValues(new Uint8Array(24))))}`;
}

interface SecretFieldProps {
  readonly provider: number;
  readonly label: string;
  readonly hint: string;
  readonly value: string;
  readonly onChange: (value: string) => void;
}

/** A source's secret: pasted from the provider, or generated for one that lets its user choose. */
export function SecretField({ provider, ...props }: SecretFieldProps) {
  const warning = warnOfSecret(provider, props.value.trim());
  if (provider === Provider.SENDGRID)
    return (
      <TextField
        mono
        {...props}
        label="Public key"
        hint="The verification key that SendGrid shows once its signature is turned on."
      />
    );
  return (
    <>
      <TextField mono type="password" autoComplete="new-password" {...props} />
      <div className="row">
        <Button size="small" onClick={() => props.onChange(randomSecret())}>
          Generate a secret
        </Button>
        {props.value !== "" && (
          <>
            <CopyButton text={props.value.trim()} label="Copy the secret" />
            <span className="muted">Weir never shows it again.</span>
          </>
        )}
      </div>
      {warning && <Notice tone="warning">{warning}</Notice>}
    </>
  );
}

/** Replaces a source's secret. */
export function RotateDialog({ source, onClose }: { readonly source: Source; readonly onClose: () => void }) {
  const { name, scheme } = source;
  const [secret, setSecret] = useState("");
  const [hours, setHours] = useState("24");
  return (
    <FormDialog
      title={`Rotate the secret of ${idOf(name)}`}
      description="During the overlap, a request may be signed with either the old or the new secret."
      action="Rotate secret"
      values={[secret, hours]}
      disabled={secret.trim() === ""}
      run={() =>
        api.sources.rotateSourceSecret({
          name,
          secret: secret.trim(),
          overlap: durationFromMs(Number(hours) * 3_600_000),
        })
      }
      onSuccess={() => {
        toast("Secret rotated.");
        onClose();
      }}
      onClose={onClose}
    >
      <SecretField
        provider={scheme!.provider}
        label="New secret"
        hint="The provider must have the same secret."
        value={secret}
        onChange={setSecret}
      />
      <Select
        label="Keep accepting the old secret for"
        options={OVERLAPS}
        value={hours}
        onChange={setHours}
      />
      {hours === "0" && (
        <Notice tone="warning">Requests are rejected until the provider signs with the new secret.</Notice>
      )}
    </FormDialog>
  );
}
