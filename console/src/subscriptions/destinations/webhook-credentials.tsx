import { Signature } from "#gen/weir/v1/subscription_pb.ts";
import { Notice } from "../../ui/feedback.tsx";
import { Checkbox, TextArea, TextField } from "../../ui/forms/fields.tsx";
import { Panel } from "../../ui/panel.tsx";
import type { FieldsProps } from "./draft.ts";
import { HeaderRows } from "./header-rows.tsx";

/** What identifies Weir to a webhook's endpoint. */
export function CredentialFields(props: FieldsProps) {
  const { draft, isNew, stored, change, errorAt } = props;
  const hasStored =
    Object.keys(stored?.headers ?? {}).length > 0 || stored?.oauth || stored?.tls?.clientCertificate;
  return (
    <Panel title="Credentials" description="Values, secrets and keys are never shown again.">
      {hasStored && !isSameOrigin(draft.url, stored!.url) && (
        <Notice tone="warning">
          Stored credentials do not move to another origin. Deliveries wait until you enter them again or
          remove them.
        </Notice>
      )}
      {isNew && draft.signature === Signature.HMAC && (
        <TextField
          mono
          label="Existing secret"
          placeholder="whsec_…"
          hint="If the receiver already has a signing secret. Otherwise a new secret is created."
          value={draft.secret}
          onChange={(secret) => change({ secret })}
          error={errorAt("secret")}
        />
      )}
      <HeaderRows
        label="Headers"
        noun="header"
        headers={draft.headers}
        placeholderOf={(name) =>
          placeholderOf(props, `headers.${name}`, name in (stored?.headers ?? {})) ?? "Value"
        }
        onChange={(headers) => change({ headers })}
        error={errorAt("webhook.headers")}
      />
      <Checkbox
        label="Send an OAuth 2.0 access token (client credentials)"
        checked={draft.hasOAuth}
        onChange={(hasOAuth) => change({ hasOAuth })}
      />
      {draft.hasOAuth && <OAuthFields {...props} />}
      <Checkbox
        label="Use a private certificate authority or a client certificate"
        checked={draft.hasTls}
        onChange={(hasTls) => change({ hasTls })}
      />
      {draft.hasTls && <TlsFields {...props} />}
    </Panel>
  );
}

function isSameOrigin(a: string, b: string): boolean {
  return URL.parse(a)?.origin === URL.parse(b)?.origin;
}

/** What leaving a credential empty means. Undefined if the webhook never had it. */
function placeholderOf(
  { draft, stored }: FieldsProps,
  credential: string,
  existed: boolean,
): string | undefined {
  if (stored === undefined || !existed) return undefined;
  const isKept =
    !stored.missingCredentials.includes(credential) &&
    isSameOrigin(draft.url, stored.url) &&
    (credential !== "oauth.client_secret" || isSameOrigin(draft.oauth.tokenUrl, stored.oauth!.tokenUrl));
  return isKept ? "Empty keeps the stored value" : "Enter it again";
}

function OAuthFields(props: FieldsProps) {
  const { draft, stored, change, errorAt } = props;
  const field = (
    key: "tokenUrl" | "clientId" | "clientSecret" | "scope" | "audience" | "resource",
    path: string,
  ) => ({
    mono: true,
    value: draft.oauth[key],
    onChange: (value: string) => change({ oauth: { ...draft.oauth, [key]: value } }),
    error: errorAt(`webhook.oauth.${path}`),
  });
  return (
    <>
      <div className="field-row">
        <TextField label="Token URL" {...field("tokenUrl", "token_url")} />
        <TextField label="Scopes" placeholder="Optional" {...field("scope", "scope")} />
      </div>
      <div className="field-row">
        <TextField
          label="Audience"
          placeholder="Optional. Auth0 needs it."
          {...field("audience", "audience")}
        />
        <TextField label="Resource" placeholder="Optional" {...field("resource", "resource")} />
      </div>
      <div className="field-row">
        <TextField label="Client ID" {...field("clientId", "client_id")} />
        <TextField
          label="Client secret"
          placeholder={placeholderOf(props, "oauth.client_secret", stored?.oauth !== undefined)}
          {...field("clientSecret", "client_secret")}
        />
      </div>
    </>
  );
}

function TlsFields(props: FieldsProps) {
  const { draft, stored, change, errorAt } = props;
  const field = (key: "ca" | "clientCertificate" | "clientKey", path: string) => ({
    mono: true,
    rows: 3,
    value: draft.tls[key],
    onChange: (value: string) => change({ tls: { ...draft.tls, [key]: value } }),
    error: errorAt(`webhook.tls.${path}`),
  });
  return (
    <>
      <TextArea
        label="Certificate authorities (PEM)"
        placeholder="Empty trusts the usual authorities"
        {...field("ca", "ca")}
      />
      <div className="field-row">
        <TextArea
          label="Client certificate (PEM)"
          placeholder="Optional"
          {...field("clientCertificate", "client_certificate")}
        />
        <TextArea
          label="Client key (PEM)"
          placeholder={placeholderOf(props, "tls.client_key", Boolean(stored?.tls?.clientCertificate))}
          {...field("clientKey", "client_key")}
        />
      </div>
    </>
  );
}
