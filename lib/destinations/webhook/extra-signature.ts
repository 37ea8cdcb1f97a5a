import crypto from "node:crypto";
import { create, equals } from "@bufbuild/protobuf";

import { checkKey } from "#core/signatures/key-pair.ts";
import { formatOf, type Scheme } from "#core/signatures/scheme.ts";
import { checkCanSign } from "#core/signatures/signer.ts";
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
    // A signing secret is never a private key.
    const problem = checkKey(formatOf(scheme), "", "private", crypto);
    const withEd25519 = "Give a secret. With Ed25519, there is no signing secret to use.";
    check("extra_signature.secret", problem ?? (signature === Signature.ED25519 ? withEd25519 : undefined));
    return undefined;
  }
  const problem = checkFor(scheme, secret);
  const isKept = !extraSignature?.secret;
  check("extra_signature.secret", problem && isKept ? `The stored secret does not fit. ${problem}` : problem);
  if (secret !== stored?.[0]!.secret) return [{ secret }];
  return stored.filter((key) => checkFor(scheme, key.secret) === undefined);
}

/** Implements `Driver.signing.checkExtraSecret`. */
export function checkExtraSecret({ extraSignature }: WebhookDestination, secret: string): string | undefined {
  return extraSignature === undefined
    ? "The webhook has no extra signature. Add one with an update."
    : checkFor(extraSignature.scheme, secret);
}

function checkFor(scheme: Scheme, secret: string): string | undefined {
  return checkCanSign(formatOf(scheme), secret, crypto);
}
