import { Provider } from "#gen/weir/v1/signature_pb.ts";
import { type Subscription, type Webhook } from "#gen/weir/v1/subscription_pb.ts";
import { findRow } from "../../ui/forms/merge.ts";
import type { Draft } from "../destinations/draft.ts";

/** The paths, in a draft, of the stored secrets that saving the draft replaces or removes. An empty field keeps its secret. */
export function replacedSecrets(draft: Draft, { destination }: Subscription): string[] {
  switch (destination.case) {
    case "webhook":
      return replacedOfWebhook(draft, destination.value);
    case "sqs":
      return draft.secretAccessKey.trim() === "" ? [] : ["secretAccessKey"];
    case "pull":
    case undefined:
      return [];
  }
}

function replacedOfWebhook(draft: Draft, stored: Webhook): string[] {
  const paths: string[] = [];
  if (stored.secretUrl && draft.url.trim() !== stored.url) paths.push("url");
  for (const name of Object.keys(stored.headers)) {
    const row = findRow(draft.headers, name);
    const keepsHeader = row !== undefined && row.value === "";
    if (!keepsHeader) paths.push(`headers[${row?.name.trim() ?? name}]`);
  }
  const keepsClientSecret = draft.hasOAuth && draft.oauth.clientSecret === "";
  if (stored.oauth !== undefined && !keepsClientSecret) paths.push("oauth.clientSecret");
  const keepsClientKey = draft.hasTls && draft.tls.clientCertificate !== "" && draft.tls.clientKey === "";
  if (stored.tls?.clientCertificate && !keepsClientKey) paths.push("tls.clientKey");
  const keepsExtraSecret =
    draft.extraScheme.provider !== Provider.UNSPECIFIED && draft.extraSecret.trim() === "";
  if (stored.extraSignature?.hasSecret && !keepsExtraSecret) paths.push("extraSecret");
  return paths;
}
