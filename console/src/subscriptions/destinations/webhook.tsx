import { type ComponentProps } from "react";

import { Signature, type Webhook, WebhookFormat } from "#gen/weir/v1/subscription_pb.ts";
import { urlHasToken, whyShortened } from "#frontend/deliveries/urls.ts";
import { chatTemplate } from "#frontend/deliveries/chat-templates.ts";
import { labelOf } from "../../admin/values.tsx";
import { Button, CopyButton } from "../../ui/button.tsx";
import { CodeBlock } from "../../ui/details.tsx";
import { Checkbox, Select, TextArea, TextField } from "../../ui/forms/fields.tsx";
import type { Draft, FieldsProps } from "./draft.ts";
import { type Parser } from "./values.ts";
import { readHeaders } from "./header-rows.tsx";
import type { DestinationKind } from "./destination-kind.ts";
import { limitDetails, LimitFields, readLimits } from "./limits.tsx";
import { CredentialFields } from "./webhook-credentials.tsx";
import { RequestPreview } from "./webhook-preview.tsx";
import { readSender, senderDetails, SenderFields } from "./webhook-sender.tsx";

export const WEBHOOK: DestinationKind<Webhook> = {
  label: "Webhook",
  receiver: "endpoint",
  isPush: true,
  hasSigningKey: true,
  addressInPortal: ({ url, secretUrl }) => (secretUrl ? `${url}/…` : url),
  missingCredentials: (webhook) => webhook.missingCredentials,
  details,
  read,
  secretOf: ({ signature, secret }) => (signature === Signature.HMAC ? secret.trim() : ""),
  Fields: WebhookFields,
  CredentialFields,
  Preview: RequestPreview,
};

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

const TEXT = "${type:cut=200}: ${subject:cut=1700}";

/** A template to start from for each chat tool. */
export const STARTERS = {
  Slack: chatTemplate("slack", TEXT),
  Discord: chatTemplate("discord", TEXT),
  Teams: chatTemplate("teams", TEXT),
};

function read(draft: Draft, parser: Parser) {
  const { problems } = parser;
  const value = {
    url: draft.url.trim(),
    headers: readHeaders(draft.headers, "webhook.headers", problems),
    secretUrl: draft.secretUrl,
    ...(draft.hasOAuth && { oauth: draft.oauth }),
    ...(draft.hasTls && { tls: draft.tls }),
    format: draft.format,
    template: draft.format === WebhookFormat.TEMPLATE ? draft.template : "",
    signature: draft.signature,
    handshake: draft.handshake,
    ...readSender(draft, problems),
    ...readLimits(draft, parser),
  };
  return { case: "webhook", value } as const;
}

function details(webhook: Webhook) {
  const { url, format, signature, publicKey, headers, handshake } = webhook;
  const { template, oauth, tls } = webhook;
  return [
    [
      "Endpoint",
      <>
        <code>{url}</code> <span className="muted">{whyShortened(webhook, "url")}</span>
      </>,
    ],
    ["Format", format === WebhookFormat.JSON ? "JSON" : labelOf(WebhookFormat, format)],
    ["Template", template && <CodeBlock label="Template" text={template} />],
    ["Signature", signature === Signature.ED25519 ? "Ed25519" : "HMAC-SHA256"],
    [
      "Public key",
      publicKey && (
        <>
          <code>{publicKey}</code> <CopyButton text={publicKey} />
        </>
      ),
    ],
    ...senderDetails(webhook),
    ["Headers", Object.keys(headers).join(", ")],
    ["OAuth client", oauth && <code>{oauth.clientId}</code>],
    [
      "Token URL",
      oauth && (
        <>
          <code>{oauth.tokenUrl}</code>{" "}
          <span className="muted">{whyShortened(webhook, "oauth.token_url")}</span>
        </>
      ),
    ],
    ["OAuth scopes", oauth?.scope],
    ["OAuth audience", oauth?.audience],
    ["OAuth resource", oauth?.resource],
    [
      "Certificates",
      [tls?.ca && "Own authority", tls?.clientCertificate && "Client certificate"].filter(Boolean).join(", "),
    ],
    ...limitDetails(webhook),
    ["Handshake", handshake ? "On" : "Off"],
  ] as const;
}

function WebhookFields(props: FieldsProps) {
  const { draft, isNew, change } = props;
  return (
    <>
      <UrlField fields={props} placeholder="https://example.com/webhooks" />
      <SecretUrlField {...props} />
      <div className="field-row">
        <Select
          label="Format"
          options={FORMATS}
          value={String(draft.format)}
          onChange={(value) => change({ format: Number(value) as Draft["format"] })}
        />
        <Select
          label="Signature"
          options={SIGNATURES}
          disabled={!isNew}
          value={String(draft.signature)}
          onChange={(value) => change({ signature: Number(value) as Draft["signature"] })}
        />
      </div>
      {draft.format === WebhookFormat.TEMPLATE && <TemplateField {...props} />}
      <LimitFields {...props} />
      <Checkbox
        label="Ask the endpoint for consent first (CloudEvents handshake)"
        checked={draft.handshake}
        onChange={(handshake) => change({ handshake })}
      />
      <SenderFields {...props} />
    </>
  );
}

/** The URL. `hint` shows unless the field stands for a stored, secret one. */
export function UrlField({
  fields,
  hint,
  ...rest
}: { readonly fields: FieldsProps } & Partial<ComponentProps<typeof TextField>>) {
  const { draft, stored, change, errorAt } = fields;
  return (
    <TextField
      mono
      label="Endpoint URL"
      {...rest}
      value={draft.url}
      onChange={(url) => change({ url })}
      hint={
        stored?.secretUrl && draft.url === stored.url
          ? "The rest of the URL is secret. Leave this as it is to keep it."
          : hint
      }
      error={errorAt("webhook.url")}
    />
  );
}

/** Whether the URL is secret. Until the user chooses, it shows what the server will decide. */
export function SecretUrlField({ draft, stored, change }: FieldsProps) {
  const isNewWithToken = draft.url !== stored?.url && urlHasToken(draft.url);
  return (
    <Checkbox
      label="The URL is a credential: show only its origin from now on"
      checked={draft.secretUrl ?? isNewWithToken}
      onChange={(secretUrl) => change({ secretUrl })}
    />
  );
}

/** The template of a webhook, with one to start from for each chat tool. Their URLs are credentials. */
export function TemplateField({ draft, change, errorAt }: FieldsProps) {
  return (
    <>
      <TextArea
        mono
        label="Template"
        rows={7}
        placeholder='{"text": "Order ${subject}", "amount": "${data.amount}"}'
        hint="JSON with placeholders for the event's fields, such as ${data.amount}. A placeholder that is alone in its string keeps its JSON type."
        value={draft.template}
        onChange={(template) => change({ template })}
        error={errorAt("webhook.template")}
      />
      <div className="row">
        <small className="muted">Start from</small>
        {Object.entries(STARTERS).map(([name, template]) => (
          <Button key={name} size="small" onClick={() => change({ template, secretUrl: true })}>
            {name}
          </Button>
        ))}
      </div>
    </>
  );
}
