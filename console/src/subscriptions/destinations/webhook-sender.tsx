import { useState } from "react";

import { EXTRA_PROVIDERS, PROVIDERS } from "#core/signatures/providers.ts";
import { formatOf, readScheme, type Scheme } from "#core/signatures/scheme.ts";
import { Provider, type SignatureScheme } from "#gen/weir/v1/signature_pb.ts";
import { Signature, type Webhook } from "#gen/weir/v1/subscription_pb.ts";
import { CodeBlock } from "../../ui/details.tsx";
import { Checkbox, Select, TextField } from "../../ui/forms/fields.tsx";
import { type Draft, type FieldsProps, senderDraft } from "./draft.ts";
import { HeaderRows, readHeaders } from "./header-rows.tsx";
import { providerOptions, SchemeFields, schemeToSend } from "./scheme-fields.tsx";

// The settings that make a webhook's requests look like those of another sender.

const EXTRA_SIGNATURES = [
  { value: String(Provider.UNSPECIFIED), label: "None" },
  ...providerOptions(EXTRA_PROVIDERS),
];

/** The scheme of a webhook's extra signature, if it has one. */
export function extraSchemeOf({ extraSignature }: Webhook): Scheme | undefined {
  // The server has checked it.
  return extraSignature?.scheme && readScheme(extraSignature.scheme, () => {});
}

/** Their fields of a Webhook message. */
export function readSender(draft: Draft, problems: Map<string, string>) {
  const { extraScheme, extraSecret } = draft;
  return {
    ...(extraScheme.provider !== Provider.UNSPECIFIED && {
      extraSignature: { scheme: schemeToSend(extraScheme) as SignatureScheme, secret: extraSecret.trim() },
    }),
    eventHeaders: readHeaders(draft.eventHeaders, "webhook.event_headers", problems),
    userAgent: draft.userAgent.trim(),
  };
}

/** Their rows among a webhook's settings. */
export function senderDetails(webhook: Webhook) {
  const scheme = extraSchemeOf(webhook);
  const format = scheme && formatOf(scheme);
  const secret = webhook.extraSignature?.hasSecret ? "its own secret" : "the signing secret";
  const headers = Object.entries(webhook.eventHeaders).map(([name, value]) => `${name}: ${value}`);
  return [
    ["Extra signature", scheme && `${PROVIDERS[scheme.provider].label}, with ${secret}`],
    [
      "Extra signature's header",
      format && (
        <code>
          {format.header}: {format.value}
        </code>
      ),
    ],
    [
      "Signed text",
      scheme?.provider === "custom" && format ? (
        <>
          <code>{format.signedText}</code> with {format.hash.toUpperCase()}, in {format.encoding}
        </>
      ) : undefined,
    ],
    ["Timestamp header", format?.timestampHeader && <code>{format.timestampHeader}</code>],
    [
      "Event headers",
      headers.length > 0 ? <CodeBlock label="Event headers" text={headers.join("\n")} /> : undefined,
    ],
    ["User agent", webhook.userAgent],
  ] as const;
}

/** Their fields, behind a checkbox. Clearing it removes them. */
export function SenderFields(props: FieldsProps) {
  const { draft, change } = props;
  const [isChosen, setChosen] = useState(false);
  // The values can also arrive while the form is open, from someone else's edit.
  const hasValues =
    draft.extraScheme.provider !== Provider.UNSPECIFIED ||
    draft.eventHeaders.length > 0 ||
    draft.userAgent !== "";
  if (hasValues && !isChosen) setChosen(true);
  return (
    <>
      <Checkbox
        label="Add another sender's signature, headers from the event, or a user agent"
        checked={isChosen}
        onChange={(checked) => {
          setChosen(checked);
          if (!checked) change(senderDraft(undefined));
        }}
      />
      {isChosen && <Fields {...props} />}
    </>
  );
}

function Fields(props: FieldsProps) {
  const { draft, change, errorAt } = props;
  const { extraScheme } = draft;
  return (
    <>
      <div className="field-row">
        <Select
          label="Extra signature"
          options={EXTRA_SIGNATURES}
          value={String(extraScheme.provider)}
          onChange={(provider) => change({ extraScheme: { ...extraScheme, provider: Number(provider) } })}
          error={
            extraScheme.provider === Provider.CUSTOM ? undefined : errorAt("webhook.extra_signature.scheme")
          }
        />
        {extraScheme.provider !== Provider.UNSPECIFIED && (
          <TextField
            mono
            label="Extra secret"
            placeholder={secretPlaceholder(props)}
            value={draft.extraSecret}
            onChange={(extraSecret) => change({ extraSecret })}
            error={errorAt("webhook.extra_signature.secret")}
          />
        )}
      </div>
      <SchemeFields
        scheme={extraScheme}
        onChange={(scheme) => change({ extraScheme: scheme })}
        errorAt={(field) => errorAt(`webhook.extra_signature.scheme.${field}`)}
      />
      <TextField
        label="User agent"
        placeholder="Weir"
        value={draft.userAgent}
        onChange={(userAgent) => change({ userAgent })}
        error={errorAt("webhook.user_agent")}
      />
      <HeaderRows
        label="Event headers"
        noun="event header"
        headers={draft.eventHeaders}
        placeholderOf={() => "${type}"}
        onChange={(eventHeaders) => change({ eventHeaders })}
        error={errorAt("webhook.event_headers")}
      />
    </>
  );
}

function secretPlaceholder({ draft, stored }: FieldsProps): string {
  if (stored?.extraSignature?.hasSecret) return "Empty keeps the stored value";
  if (draft.extraScheme.provider === Provider.SENDGRID) return "Required: a private key on the curve P-256";
  return draft.signature === Signature.ED25519 ? "Required with Ed25519" : "Empty uses the signing secret";
}
