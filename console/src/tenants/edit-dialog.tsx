import { useState } from "react";

import { type Tenant, TenantLimitsSchema } from "#gen/weir/v1/tenant_pb.ts";
import { api } from "../admin/clients.ts";
import { Notice } from "../ui/feedback.tsx";
import { TextField } from "../ui/forms/fields.tsx";
import { FormDialog } from "../ui/forms/form-dialog.tsx";
import { useEdit } from "../ui/forms/use-edit.tsx";
import { tenantLabel } from "./names.ts";

/** Each limit of a tenant, with its label. */
export const LIMITS = [
  ["subscriptions", "Subscriptions"],
  ["recoveries", "Running recoveries"],
  ["searches", "Concurrent searches"],
  ["tails", "Open tails"],
  ["pulls", "Concurrent pulls"],
  ["testsPerMinute", "Tests per minute"],
  ["requestsPerSecond", "Requests per second"],
] as const;

type Limit = (typeof LIMITS)[number][0];

const LIMIT = /^\d{0,9}$/;

type Texts = Readonly<Record<"displayName" | Limit, string>>;

function textsOf({ displayName, limits }: Tenant): Texts {
  return {
    displayName,
    ...Object.fromEntries(LIMITS.map(([key]) => [key, String(limits?.[key] ?? "")])),
  } as Texts;
}

/** Changes a tenant's display name and limits. */
export function EditDialog({ tenant, onClose }: { readonly tenant: Tenant; readonly onClose: () => void }) {
  const { name } = tenant;
  const [texts, setTexts] = useState(() => textsOf(tenant));
  const change = (changes: Partial<Texts>): void => setTexts((current) => ({ ...current, ...changes }));
  const read = async (): Promise<Tenant> => (await api.tenants.getTenant({ name })).tenant!;
  const edit = useEdit({ values: texts, valuesOf: textsOf, read, merge: change });
  async function save(): Promise<void> {
    const stored = textsOf(await edit.readLatest());
    const changed = LIMITS.map(([key]) => key).filter((key) => texts[key] !== stored[key]);
    // A tenant has no etag, so only what has changed is written.
    const paths = changed.map((key) => `limits.${TenantLimitsSchema.field[key].name}`);
    if (texts.displayName !== stored.displayName) paths.push("display_name");
    if (paths.length === 0) return;
    const limits = Object.fromEntries(
      changed.flatMap((key) => (texts[key] ? [[key, Number(texts[key])]] : [])),
    );
    await api.tenants.updateTenant({
      tenant: { name, displayName: texts.displayName, limits },
      updateMask: { paths },
    });
  }
  return (
    <FormDialog
      title={`Edit ${tenantLabel(name)}`}
      description="Changes apply within a minute."
      action="Save changes"
      values={texts}
      problem={LIMITS.every(([key]) => LIMIT.test(texts[key])) ? undefined : "Correct the marked fields."}
      run={save}
      onSuccess={onClose}
      onClose={onClose}
    >
      <TextField
        label="Display name"
        hint="The portal shows it."
        value={texts.displayName}
        onChange={(displayName) => change({ displayName })}
      />
      <div className="field-row">
        {LIMITS.map(([key, label]) => (
          <TextField
            key={key}
            label={label}
            placeholder="Default"
            value={texts[key]}
            onChange={(text) => change({ [key]: text.trim() })}
            error={LIMIT.test(texts[key]) ? undefined : "Use a whole number."}
          />
        ))}
      </div>
      <ZeroLimits isZero={(key) => texts[key] !== "" && Number(texts[key]) === 0} />
      {edit.conflicts}
    </FormDialog>
  );
}

/** Warns of the limits that are 0, which people take to mean "no limit". */
export function ZeroLimits({ isZero }: { readonly isZero: (limit: Limit) => boolean }) {
  const labels = LIMITS.filter(([key]) => isZero(key)).map(([, label]) => label);
  if (labels.length === 0) return null;
  return (
    <Notice tone="warning">
      <strong>A limit of 0 allows none: {labels.join(", ")}.</strong>{" "}
      {isZero("requestsPerSecond") &&
        "That locks the tenant out: its portal, its tokens and its viewer tokens do not work. Its endpoints still get events."}
    </Notice>
  );
}
