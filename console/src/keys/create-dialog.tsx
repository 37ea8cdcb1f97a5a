import "./keys.css";

import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import { useState } from "react";

import { includesScope, isKnownScope, SCOPES } from "#core/scope-claims.ts";
import { DAY_MS } from "#core/time-units.ts";
import { warningsAbout } from "#frontend/scopes.ts";
import { api } from "../admin/clients.ts";
import { session } from "../auth/session.ts";
import { useStore } from "../lib/store.ts";
import { CodeBlock } from "../ui/details.tsx";
import { ShownOnceDialog } from "../ui/shown-once.tsx";
import { Notice } from "../ui/feedback.tsx";
import { Select, TextField } from "../ui/forms/fields.tsx";
import { FormDialog } from "../ui/forms/form-dialog.tsx";
import { NarrowFields, type NarrowTexts, scopesOf } from "./narrow-fields.tsx";
import { ScopePicker } from "./scope-picker.tsx";

const LIFETIMES = [
  { value: "", label: "Until it is deleted" },
  { value: "1", label: "1 day" },
  { value: "30", label: "30 days" },
  { value: "90", label: "90 days" },
  { value: "365", label: "1 year" },
];

/** Creates a key with some of the user's own scopes, and shows its secret once. */
export function CreateKeyDialog({ onClose }: { readonly onClose: () => void }) {
  const own = useStore(session)?.scopes ?? [];
  const offered = [...new Set([...SCOPES, ...own.filter(isKnownScope)])].filter((each) =>
    includesScope(new Set(own), each),
  );
  const [id, setId] = useState("");
  const [description, setDescription] = useState("");
  const [texts, setTexts] = useState<NarrowTexts>({});
  const [checked, setChecked] = useState<readonly string[]>([]);
  const [days, setDays] = useState("");
  const [secret, setSecret] = useState<string>();
  if (secret !== undefined) {
    return (
      <ShownOnceDialog
        title="Save the key"
        description="It is shown only once. Send it as a bearer token, or set WEIR_TOKEN to it."
        onSaved={onClose}
      >
        <CodeBlock label="Key" text={secret} />
      </ShownOnceDialog>
    );
  }
  const draft = { own: new Set(own), texts, checked };
  const scopes = scopesOf(draft);
  const create = () => {
    const expireTime = days === "" ? undefined : timestampFromMs(Date.now() + Number(days) * DAY_MS);
    return api.apiKeys.createApiKey({
      apiKeyId: id,
      apiKey: { scopes, description, expireTime },
    });
  };
  return (
    <FormDialog
      title="New key"
      description="Name what the service publishes, reads and pulls. A key can have only scopes that you have yourself."
      action="Create key"
      wide
      values={[id, description, scopes, days]}
      problem={id === "" ? "Enter an ID." : scopes.length === 0 ? "Choose at least one scope." : undefined}
      ifCreated="Its secret cannot be shown again, so delete the key and create it again."
      run={create}
      onSuccess={(response) => setSecret(response.secret)}
      onClose={onClose}
    >
      <TextField
        label="ID"
        hint="Lower-case letters, digits and hyphens. It is recorded with the key's events and changes."
        autoFocus
        mono
        value={id}
        onChange={setId}
      />
      <div className="key-details">
        <TextField label="Description" placeholder="Optional" value={description} onChange={setDescription} />
        <Select label="Valid for" options={LIFETIMES} value={days} onChange={setDays} />
      </div>
      <NarrowFields
        draft={draft}
        onChange={(full, text) => {
          setTexts({ ...texts, [full]: text });
          setChecked(checked.filter((scope) => scope !== full));
        }}
      />
      <ScopePicker offered={offered} chosen={checked} onChange={setChecked} />
      {warningsAbout(scopes).map((text) => (
        <Notice key={text} tone="warning">
          {text}
        </Notice>
      ))}
    </FormDialog>
  );
}
