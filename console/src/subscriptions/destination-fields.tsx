import "./subscriptions.css";

import { Plus, X } from "lucide-react";

import { Signature, WebhookFormat } from "#gen/weir/v1/subscription_pb.ts";
import { Button } from "../ui/button.tsx";
import { Checkbox, Select, TextField } from "../ui/fields.tsx";
import { type Draft, type Header } from "./draft.ts";

/** What each part of the form needs. */
export interface FieldsProps {
  readonly draft: Draft;
  readonly isNew: boolean;
  readonly change: (changes: Partial<Draft>) => void;
  /** The problem with the field at a path such as "webhook.url". */
  readonly errorAt: (path: string) => string | undefined;
}

const FORMATS = [
  { value: String(WebhookFormat.STRUCTURED), label: "Structured (the whole event)" },
  { value: String(WebhookFormat.BINARY), label: "Binary (payload, with ce- headers)" },
  { value: String(WebhookFormat.THIN), label: "Thin (no payload)" },
];
const SIGNATURES = [
  { value: String(Signature.HMAC), label: "HMAC (shared secret)" },
  { value: String(Signature.ED25519), label: "Ed25519 (public key)" },
];

/** The settings of a webhook. */
export function WebhookFields(props: FieldsProps) {
  const { draft, isNew, change, errorAt } = props;
  return (
    <>
      <TextField
        mono
        label="Endpoint URL"
        placeholder="https://example.com/webhooks"
        value={draft.url}
        onChange={(url) => change({ url })}
        error={errorAt("webhook.url")}
      />
      <div className="field-row">
        <Select
          label="Format"
          options={FORMATS}
          value={String(draft.format)}
          onChange={(value) => change({ format: Number(value) as WebhookFormat })}
        />
        <Select
          label="Signature"
          options={SIGNATURES}
          disabled={!isNew}
          value={String(draft.signature)}
          onChange={(value) => change({ signature: Number(value) as Signature })}
        />
      </div>
      <div className="field-row">
        <TextField
          label="Timeout"
          placeholder="15s"
          value={draft.timeout}
          onChange={(timeout) => change({ timeout })}
          error={errorAt("webhook.timeout")}
        />
        <TextField
          label="Concurrent requests"
          placeholder="50"
          value={draft.maxInFlight}
          onChange={(maxInFlight) => change({ maxInFlight })}
          error={errorAt("webhook.max_in_flight")}
        />
        <TextField
          label="Requests per second"
          placeholder="Unlimited"
          value={draft.maxPerSecond}
          onChange={(maxPerSecond) => change({ maxPerSecond })}
          error={errorAt("webhook.max_per_second")}
        />
      </div>
      <Headers {...props} />
      <Checkbox
        label="Ask the endpoint for consent first (CloudEvents handshake)"
        checked={draft.handshake}
        onChange={(handshake) => change({ handshake })}
      />
    </>
  );
}

/** The settings of a pull subscription. */
export function PullFields({ draft, isNew, change, errorAt }: FieldsProps) {
  return (
    <>
      <TextField
        label="Lease"
        placeholder="30s"
        hint="How long a client may hold a delivery before the attempt counts as failed."
        value={draft.lease}
        onChange={(lease) => change({ lease })}
        error={errorAt("pull.lease")}
      />
      {isNew && (
        <Checkbox
          label="Deliver only the latest waiting event of each source and subject"
          checked={draft.coalesce}
          onChange={(coalesce) => change({ coalesce })}
        />
      )}
    </>
  );
}

function Headers({ draft: { headers }, isNew, change, errorAt }: FieldsProps) {
  const error = errorAt("webhook.headers");
  const edit = (index: number, header: Header): void => change({ headers: headers.with(index, header) });
  return (
    <>
      {headers.length > 0 && (
        <div className="field headers-label">
          <label>Headers</label>
        </div>
      )}
      {headers.map((header, index) => (
        <div key={index} className="row">
          <div className="field-row grow">
            <TextField
              hideLabel
              mono
              label={`Name of header ${index + 1}`}
              placeholder="Name"
              value={header.name}
              onChange={(name) => edit(index, { ...header, name })}
            />
            <TextField
              hideLabel
              mono
              label={`Value of header ${index + 1}`}
              placeholder={isNew ? "Value" : "Empty keeps the stored value"}
              value={header.value}
              onChange={(value) => edit(index, { ...header, value })}
            />
          </div>
          <Button
            variant="ghost"
            icon={X}
            label={`Remove header ${index + 1}`}
            onClick={() => change({ headers: headers.toSpliced(index, 1) })}
          />
        </div>
      ))}
      <div className="row">
        <Button
          size="small"
          icon={Plus}
          onClick={() => change({ headers: [...headers, { name: "", value: "" }] })}
        >
          Add header
        </Button>
        <small className={error === undefined ? "muted" : "text-danger"}>
          {error ?? "Header values are never shown again."}
        </small>
      </div>
    </>
  );
}
