import { useState } from "react";

import { type Tenant } from "#gen/weir/v1/tenant_pb.ts";
import { api } from "../admin/clients.ts";
import { TextField } from "../ui/fields.tsx";
import { FormDialog } from "../ui/form-dialog.tsx";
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

const LIMIT = /^\d{0,9}$/;

/** Changes a tenant's display name and limits. */
export function EditDialog({ tenant, onClose }: { readonly tenant: Tenant; readonly onClose: () => void }) {
  const [displayName, setDisplayName] = useState(tenant.displayName);
  const [texts, setTexts] = useState(() => LIMITS.map(([key]) => String(tenant.limits?.[key] ?? "")));
  const limits = Object.fromEntries(
    LIMITS.flatMap(([key], index) => (texts[index] === "" ? [] : [[key, Number(texts[index])]])),
  );
  return (
    <FormDialog
      title={`Edit ${tenantLabel(tenant.name)}`}
      description="Changes apply within a minute."
      action="Save changes"
      values={[displayName, texts]}
      disabled={!texts.every((text) => LIMIT.test(text))}
      run={() =>
        api.tenants.updateTenant({
          tenant: { name: tenant.name, displayName, limits },
          updateMask: { paths: ["*"] },
        })
      }
      onSuccess={onClose}
      onClose={onClose}
    >
      <TextField
        label="Display name"
        hint="The portal shows it."
        value={displayName}
        onChange={setDisplayName}
      />
      <div className="field-row">
        {LIMITS.map(([key, label], index) => (
          <TextField
            key={key}
            label={label}
            placeholder="Default"
            value={texts[index] ?? ""}
            onChange={(text) => setTexts(texts.with(index, text.trim()))}
            error={LIMIT.test(texts[index] ?? "") ? undefined : "Use a whole number."}
          />
        ))}
      </div>
    </FormDialog>
  );
}
