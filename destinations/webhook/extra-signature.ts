import { create, equals } from "@bufbuild/protobuf";

import { checkSecret, formatOf, type Scheme } from "#core/signatures/scheme.ts";
import { readAddedHeaders } from "#core/subscriptions/added-headers.ts";
import { type WebhookDestination } from "#core/subscriptions/subscription.ts";
import { SignatureSchemeSchema } from "#gen/weir/v1/signature_pb.ts";
import { Signature, type Webhook } from "#gen/weir/v1/subscription_pb.ts";

import { type Check } from "../driver.ts";
import { type SigningKey } from "./secrets.ts";

/** Checks what a webhook adds to the headers, apart from secrets. Returns the scheme of its extra signature. */
export function readExtraScheme(
  { extraSignature, eventHeaders, headers, oauth }: Webhook,
  tenant: string | undefined,
  check: Check,
): Scheme | undefined {
  const empty = create(SignatureSchemeSchema);
  const { scheme = empty, secret = "" } = extraSignature ?? {};
  // An update mask that clears the signature leaves its messages behind, empty.
  const isSet = secret !== "" || !equals(SignatureSchemeSchema, scheme, empty);
  const added = { custom: Object.keys(headers), hasOAuth: Boolean(oauth?.tokenUrl), eventHeaders };
  return readAddedHeaders({ ...added, scheme: isSet ? scheme : undefined }, tenant, check);
}

/**
 * Returns the extra signature's own keys, or undefined if it uses the signing keys.
 *
 * @param stored those before an update. They stay unless the message has another secret than the current one.
 */
export function readExtraKeys(
  { extraSignature, signature }: Webhook,
  scheme: Scheme,
  check: Check,
  stored?: readonly SigningKey[],
): readonly SigningKey[] | undefined {
  const secret = extraSignature?.secret || stored?.[0]!.secret;
  if (secret === undefined) {
    if (signature === Signature.ED25519)
      check("extra_signature.secret", "Give a secret. With Ed25519, there is no signing secret to use.");
    return undefined;
  }
  const format = formatOf(scheme);
  const problem = checkSecret(format, secret);
  const isKept = !extraSignature?.secret;
  check("extra_signature.secret", problem && isKept ? `The stored secret does not fit. ${problem}` : problem);
  if (secret !== stored?.[0]!.secret) return [{ secret }];
  return stored.filter((key) => checkSecret(format, key.secret) === undefined);
}

/** Implements `Driver.signing.checkExtraSecret`. */
export function checkExtraSecret({ extraSignature }: WebhookDestination, secret: string): string | undefined {
  return extraSignature === undefined
    ? "The webhook has no extra signature. Add one with an update."
    : checkSecret(formatOf(extraSignature.scheme), secret);
}
