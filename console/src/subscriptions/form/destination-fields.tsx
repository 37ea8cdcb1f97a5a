import { Signature, WebhookFormat } from "#gen/weir/v1/subscription_pb.ts";
import { Checkbox, Select, TextField } from "../../ui/fields.tsx";
import { type FieldsProps } from "./draft.ts";
import { TemplateField } from "./template-field.tsx";

const FORMATS = [
  { value: String(WebhookFormat.JSON), label: "JSON (the whole event)" },
  { value: String(WebhookFormat.TEMPLATE), label: "Template (Slack, Discord, Teams, …)" },
  { value: String(WebhookFormat.STRUCTURED), label: "Structured (for CloudEvents libraries)" },
  { value: String(WebhookFormat.BINARY), label: "Binary (payload, with ce- headers)" },
  { value: String(WebhookFormat.THIN), label: "Thin (no payload)" },
];
const SIGNATURES = [
  { value: String(Signature.HMAC), label: "HMAC (shared secret)" },
  { value: String(Signature.ED25519), label: "Ed25519 (public key)" },
];

/** The settings of a webhook. */
export function WebhookFields(props: FieldsProps) {
  const { draft, isNew, stored, change, errorAt } = props;
  return (
    <>
      <TextField
        mono
        label="Endpoint URL"
        placeholder="https://example.com/webhooks"
        value={draft.url}
        onChange={(url) => change({ url })}
        hint={
          stored?.secretUrl && draft.url === stored.url
            ? "The rest of the URL is secret. Leave this as it is to keep it."
            : undefined
        }
        error={errorAt("webhook.url")}
      />
      <Checkbox
        label="The URL is a credential: show only its origin from now on"
        checked={draft.secretUrl}
        onChange={(secretUrl) => change({ secretUrl })}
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
      {draft.format === WebhookFormat.TEMPLATE && <TemplateField {...props} />}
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
