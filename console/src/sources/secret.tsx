import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { useState } from "react";

import { HOUR_MS } from "#core/time-units.ts";
import { Provider } from "#gen/weir/v1/signature_pb.ts";
import { type Source } from "#gen/weir/v1/source_pb.ts";
import { warnOfSecret } from "#frontend/sources/hints.ts";
import { api } from "../admin/clients.ts";
import { idOf } from "../admin/values.tsx";
import { randomSecret } from "../lib/secret.ts";
import { Button, CopyButton } from "../ui/button.tsx";
import { Notice } from "../ui/feedback.tsx";
import { Select, TextField } from "../ui/forms/fields.tsx";
import { FormDialog } from "../ui/forms/form-dialog.tsx";
import { useRotationCheck } from "../ui/forms/use-edit.tsx";
import { toast } from "../ui/toast.tsx";

const OVERLAPS = [
  { value: "0", label: "Not at all (it is wrong or has leaked)" },
  { value: "1", label: "1 hour" },
  { value: "24", label: "24 hours" },
  { value: "168", label: "7 days" },
];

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
        <Button size="small" onClick={() => props.onChange(randomSecret(24))}>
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

interface RotateDialogProps {
  readonly source: Source;
  /** The stored secret is wrong or missing, so by default it stops working at once. */
  readonly isCorrection?: boolean;
  readonly onClose: () => void;
}

/** Replaces a source's secret. */
export function RotateDialog({ source, isCorrection = false, onClose }: RotateDialogProps) {
  const { name, scheme } = source;
  const [secret, setSecret] = useState("");
  const [hours, setHours] = useState(isCorrection ? "0" : "24");
  const [openedEtag] = useState(source.etag);
  const checkUnchanged = useRotationCheck();
  const verb = isCorrection ? "Set" : "Rotate";
  return (
    <FormDialog
      title={`${verb} the secret of ${idOf(name)}`}
      description={
        isCorrection
          ? "Weir checks each request against this secret."
          : "During the overlap, a request may be signed with either the old or the new secret."
      }
      action={`${verb} secret`}
      values={[secret, hours]}
      problem={secret.trim() === "" ? "Enter the new secret." : undefined}
      run={async () => {
        const { source: latest } = await api.sources.getSource({ name });
        checkUnchanged(openedEtag, latest!.etag);
        const overlap = durationFromMs(Number(hours) * HOUR_MS);
        return api.sources.rotateSourceSecret({ name, secret: secret.trim(), overlap });
      }}
      onSuccess={() => {
        toast(isCorrection ? "Secret set." : "Secret rotated.");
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
      {hours === "0" && !isCorrection && (
        <Notice tone="warning">Requests are rejected until the provider signs with the new secret.</Notice>
      )}
    </FormDialog>
  );
}
