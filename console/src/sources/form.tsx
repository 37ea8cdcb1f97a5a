import { useState } from "react";
import { useLocation } from "wouter";

import { PROVIDER_NAMES } from "#core/signatures/providers.ts";
import { type SchemeMessage } from "#core/signatures/scheme.ts";
import { Provider, type SignatureScheme } from "#gen/weir/v1/signature_pb.ts";
import { type Source } from "#gen/weir/v1/source_pb.ts";
import { locatableIn, splitNames } from "#frontend/sources/hints.ts";
import { api } from "../admin/clients.ts";
import { idOf } from "../admin/values.tsx";
import { useMissingScope } from "../auth/session.ts";
import { href } from "../lib/url-state.ts";
import {
  NO_SCHEME,
  providerOptions,
  SchemeFields,
  schemeToSend,
} from "../subscriptions/destinations/scheme-fields.tsx";
import { Notice } from "../ui/feedback.tsx";
import { Checkbox, Select, TextField } from "../ui/forms/fields.tsx";
import { FormDialog } from "../ui/forms/form-dialog.tsx";
import { toast } from "../ui/toast.tsx";
import { useEdit } from "../ui/forms/use-edit.tsx";
import { SecretField } from "./secret.tsx";

const PROVIDER_OPTIONS = [
  { value: String(Provider.UNSPECIFIED), label: "Choose…" },
  ...providerOptions(PROVIDER_NAMES),
];

const LOCATIONS = [
  { key: "id", label: "Event ID", placeholder: "header:X-Event-Id", hint: "Its location, or none" },
  { key: "type", label: "Event type", placeholder: "body:type", hint: "Default: unknown" },
  {
    key: "subject",
    label: "Event subject",
    placeholder: "body:data.id",
    hint: "Default: the provider's subject, if any",
  },
] as const;

const KEPT = [
  { key: "keptHeaders", label: "Further headers", placeholder: "Optional" },
  { key: "keptQueryParameters", label: "Query parameters", placeholder: "Optional" },
] as const;

/** A source as it is typed into the form. */
interface Draft {
  readonly description: string;
  readonly tenant: string;
  readonly scheme: SchemeMessage;
  readonly locations: Readonly<Record<"id" | "type" | "subject", string>>;
  readonly idFromBodyHash: boolean;
  readonly keptHeaders: string;
  readonly keptQueryParameters: string;
}

function draftOf(source?: Source): Draft {
  const { description = "", tenant = "", scheme = NO_SCHEME } = source ?? {};
  return {
    description,
    tenant,
    scheme,
    locations: source?.locations ?? { id: "", type: "", subject: "" },
    idFromBodyHash: source !== undefined && !source.locations?.id,
    keptHeaders: source?.keptHeaders.join(", ") ?? "",
    keptQueryParameters: source?.keptQueryParameters.join(", ") ?? "",
  };
}

function readDraft({ description, tenant, scheme, locations, keptHeaders, keptQueryParameters }: Draft) {
  return {
    description,
    tenant: tenant.trim(),
    scheme: schemeToSend(scheme) as SignatureScheme,
    keptHeaders: splitNames(keptHeaders),
    keptQueryParameters: splitNames(keptQueryParameters),
    locations: Object.fromEntries(locatableIn(scheme).map((key) => [key, locations[key].trim()])),
  };
}

/** Whether the form offers to hash the body. It is the default for the named providers that send no ids. */
function offersBodyHash({ scheme: { provider }, locations }: Draft): boolean {
  return (provider === Provider.CUSTOM || provider === Provider.TOKEN) && locations.id.trim() === "";
}

/** Creates a source, and opens its page. */
export function CreateDialog({ onClose }: { readonly onClose: () => void }) {
  const [id, setId] = useState("");
  const [secret, setSecret] = useState("");
  const [draft, setDraft] = useState(draftOf());
  const [, navigate] = useLocation();
  const { scheme } = draft;
  return (
    <FormDialog
      title="New inbound webhook"
      description="You get a URL to give to the provider."
      action="Create inbound webhook"
      values={[id, secret, draft]}
      problem={
        id === "" || scheme.provider === Provider.UNSPECIFIED
          ? "Enter an ID, and choose a provider."
          : undefined
      }
      run={() =>
        api.sources.createSource({
          sourceId: id,
          source: readDraft(draft),
          idFromBodyHash: offersBodyHash(draft) && draft.idFromBodyHash,
          secret: secret.trim(),
          withoutSecret: secret.trim() === "",
        })
      }
      onSuccess={({ source }) => navigate(href("/sources", { name: source?.name }))}
      onClose={onClose}
    >
      <div className="field-row">
        <TextField
          mono
          label="ID"
          placeholder="payments"
          hint="Lower-case letters, digits and hyphens"
          value={id}
          onChange={setId}
        />
        <Select
          label="Provider"
          options={PROVIDER_OPTIONS}
          value={String(scheme.provider)}
          onChange={(provider) => setDraft({ ...draft, scheme: { ...scheme, provider: Number(provider) } })}
        />
      </div>
      <SecretField
        provider={scheme.provider}
        label="Secret"
        hint="The provider's signing secret or token. If the provider wants the URL first, as Stripe does, leave this empty and set it later."
        value={secret}
        onChange={setSecret}
      />
      <EventFields draft={draft} onChange={setDraft} />
      <DescriptionField draft={draft} onChange={setDraft} />
    </FormDialog>
  );
}

/** Changes a source. Without the scope events.write, only its description. */
export function EditDialog({ source, onClose }: { readonly source: Source; readonly onClose: () => void }) {
  const { name } = source;
  const [draft, setDraft] = useState(draftOf(source));
  const edit = useEdit({
    values: draft,
    valuesOf: draftOf,
    read: async () => (await api.sources.getSource({ name })).source!,
    merge: (changes) => setDraft((current) => ({ ...current, ...changes })),
  });
  const cannotPublish = useMissingScope("events.write");
  return (
    <FormDialog
      title={`Edit ${idOf(name)}`}
      description="Changes apply to new requests within ten seconds."
      action="Save changes"
      values={draft}
      run={async () =>
        api.sources.updateSource({
          source: { ...readDraft(draft), name, etag: (await edit.readLatest()).etag },
          idFromBodyHash: offersBodyHash(draft) && draft.idFromBodyHash,
          updateMask: { paths: [cannotPublish === undefined ? "*" : "description"] },
        })
      }
      onSuccess={() => {
        toast("Inbound webhook saved.");
        onClose();
      }}
      onClose={onClose}
    >
      <DescriptionField draft={draft} onChange={setDraft} />
      {cannotPublish === undefined ? (
        <EventFields draft={draft} onChange={setDraft} />
      ) : (
        <Notice>{cannotPublish} You can change only the description.</Notice>
      )}
      {edit.conflicts}
    </FormDialog>
  );
}

interface FieldsProps {
  readonly draft: Draft;
  readonly onChange: (draft: Draft) => void;
}

function DescriptionField({ draft, onChange }: FieldsProps) {
  return (
    <TextField
      label="Description"
      placeholder="Optional"
      value={draft.description}
      onChange={(description) => onChange({ ...draft, description })}
    />
  );
}

/** The settings that decide which requests become which events. */
function EventFields({ draft, onChange }: FieldsProps) {
  const { tenant, scheme, locations } = draft;
  const locatable = locatableIn(scheme);
  return (
    <>
      <SchemeFields
        scheme={scheme}
        onChange={(changed) => onChange({ ...draft, scheme: changed })}
        errorAt={() => undefined}
      />
      {locatable.length > 0 && (
        <>
          <p className="muted">
            Say where a request has each attribute, as <code>header:NAME</code> or <code>body:PATH</code>. An
            ordered subscription delivers events with the same subject in order.
          </p>
          {locatable.includes("id") && (
            <p className="muted">
              Requests with the same event ID are deduplicated. If the sender has no IDs, enter{" "}
              <code>none</code>: each request is then a new event, even a redelivery.
            </p>
          )}
          <div className="field-row">
            {LOCATIONS.filter(({ key }) => locatable.includes(key)).map(({ key, ...field }) => (
              <TextField
                key={key}
                mono
                {...field}
                value={locations[key]}
                onChange={(text) => onChange({ ...draft, locations: { ...locations, [key]: text } })}
              />
            ))}
          </div>
          {offersBodyHash(draft) && (
            <Checkbox
              label="Use a hash of the body, so that equal bodies are one event"
              checked={draft.idFromBodyHash}
              onChange={(idFromBodyHash) => onChange({ ...draft, idFromBodyHash })}
            />
          )}
        </>
      )}
      <div className="field-row">
        {KEPT.map(({ key, ...field }) => (
          <TextField
            key={key}
            mono
            {...field}
            hint="To keep and forward, separated by commas"
            value={draft[key]}
            onChange={(text) => onChange({ ...draft, [key]: text })}
          />
        ))}
      </div>
      <TextField
        mono
        label="Tenant"
        placeholder="Optional"
        hint="The tenant of every event that it receives"
        value={tenant}
        onChange={(text) => onChange({ ...draft, tenant: text })}
      />
    </>
  );
}
