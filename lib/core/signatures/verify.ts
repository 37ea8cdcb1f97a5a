import { type Crypto } from "./crypto.ts";
import { createValueReader, TIMESTAMP } from "./header-value.ts";
import { readKey } from "./key-pair.ts";
import { type SignatureFormat } from "./formats.ts";
import { PROVIDERS } from "./providers.ts";
import { isSigningToken, keyOf, signsTimestamp, signsUrl } from "./scheme.ts";
import {
  compileSignedText,
  type Covered,
  type HeaderOf,
  signedHeadersOf,
  spellingsOf,
  timestampUnitOf,
} from "./signed-text.ts";
import { hashOf, twilioBodyOf } from "./twilio.ts";

/** How far a signed timestamp may be from the server's clock, in either direction. */
export const TOLERANCE_SECONDS = 300;

/** A request before its body has arrived. Its URL is the public one, and matters only if it is signed. */
export type RequestHead = Pick<Covered, "method" | "url" | "header">;

/** Why a request is not verified. */
export interface Unverified {
  readonly reason: "SIGNATURE_MISSING" | "SIGNATURE_MALFORMED" | "SIGNATURE_MISMATCH" | "TIME_OUT_OF_WINDOW";
  /** The likely cause. It quotes no secret, and nothing that the sender can choose. */
  readonly message: string;
}

/** Verifies one request while its body arrives, so that the body need not be kept. */
export interface Verification {
  update(chunk: Uint8Array): void;
  /**
   * Call it once, after the last chunk. Returns undefined if the request is verified.
   *
   * @param whole returns the whole body. It is called only for a format that does not sign the body's bytes.
   */
  finish(whole: () => Uint8Array): Unverified | undefined;
  /**
   * After `finish`, the first secret's HMAC of what was signed, or with a key pair its hash. A replay shares it however it is
   * written. A token has none.
   */
  readonly digest?: string | undefined;
}

/**
 * Begins to verify a request, or says why its headers rule that out.
 *
 * @param now in milliseconds since 1970.
 */
export type Verifier = (request: RequestHead, now: number) => Verification | Unverified;

const IS_TIMESTAMP = new RegExp(`^${TIMESTAMP}$`);
// If its age is not checked, only its length keeps a timestamp apart from a body that is signed next to it.
const HAS_TEN_DIGITS = /^[1-9]\d{9}$/;

/**
 * Creates the verifier of a format. Any of a request's signatures may match any of the secrets. A timestamp that is not
 * signed proves nothing, so it is not checked.
 *
 * @param secrets those that `checkSecret` accepts, and `checkKey` as public halves.
 */
export function createVerifier(
  format: SignatureFormat,
  secrets: readonly string[],
  crypto: Crypto,
): Verifier {
  const { alternative } = format;
  const verify = createSingleVerifier(format, secrets, crypto);
  if (alternative === undefined) return verify;
  const keys = secrets.filter((secret) => isSigningToken(format, secret));
  const verifyAlternative = createSingleVerifier(alternative, keys, crypto);
  return (request, now) => {
    // A request can have both, each made with its own secret, of which the source knows one.
    const hasToken = matches([request.header(format.header) ?? ""], secrets);
    return (!hasToken && request.header(alternative.header) ? verifyAlternative : verify)(request, now);
  };
}

function createSingleVerifier(format: SignatureFormat, secrets: readonly string[], crypto: Crypto): Verifier {
  const { idHeader, timestampHeader, anyAge } = format;
  const readValue = createValueReader(format);
  const isTimed = signsTimestamp(format);
  const unit = timestampUnitOf(format);
  const { before, after } = compileSignedText(format);
  const checkers = secrets.map((secret) => createChecker(format, secret, crypto));

  return ({ method, url, header }, now) => {
    const value = header(format.header);
    if (!value) return missing(format, header);
    const { signatures, timestamp: inValue } = readValue(value);
    if (signatures.length === 0 || (isTimed && timestampHeader === undefined && inValue === undefined))
      return malformed(`The header ${format.header} does not have the form ${format.value}.`);
    if (format.secret === "token")
      return { update() {}, finish: () => (matches(signatures, secrets) ? undefined : WRONG_TOKEN) };

    const timestamp = inValue ?? (timestampHeader && header(timestampHeader)) ?? "";
    if (isTimed && !(anyAge ? HAS_TEN_DIGITS : IS_TIMESTAMP).test(timestamp))
      return malformed(`The header ${timestampHeader} is missing, or is not a time in ${UNITS[unit]}.`);
    const id = (idHeader && header(idHeader)) ?? "";
    if (idHeader !== undefined && id === "") return malformed(`The header ${idHeader} is missing.`);

    const covered = { id, timestamp, method, url, header };
    const checks = spellingsOf(format, url).flatMap((spelling) =>
      checkers.map((begin) => {
        const check = begin(hashOf(format, header));
        before({ ...covered, url: spelling }, check);
        return check;
      }),
    );
    const update = (data: string | Uint8Array): void => {
      for (const check of checks) check.update(data);
    };
    let digest: string | undefined;
    return {
      update: format.body === undefined ? update : () => {},
      get digest() {
        return digest;
      },
      finish(whole) {
        const rest = format.body === undefined ? "" : twilioBodyOf(url, whole(), crypto);
        if (rest === undefined) return WRONG_BODY;
        update(rest);
        after(covered, { update });
        const results = checks.map((check) => check.end(signatures));
        digest = results[0]?.digest;
        if (!results.some(({ isMatch }) => isMatch)) return mismatch(format, covered);
        return isTimed && !anyAge ? checkAge(Number(timestamp) * unit, now) : undefined;
      },
    };
  };
}

/** Checks a signed text against one secret. */
interface Check {
  update(data: string | Uint8Array): unknown;
  end(signatures: readonly string[]): { readonly isMatch: boolean; readonly digest: string };
}

function createChecker(format: SignatureFormat, secret: string, crypto: Crypto): (hash: string) => Check {
  const { encoding } = format;
  if (format.secret !== "ecdsa") {
    const key = keyOf(format, secret)!;
    return (hash) => {
      const hmac = crypto.createHmac(hash, key);
      return {
        update: (data) => hmac.update(data),
        end(signatures) {
          const digest = hmac.digest(encoding);
          return { isMatch: matches(signatures, [digest]), digest };
        },
      };
    };
  }
  const key = readKey(secret, "public", crypto);
  return (hash) => {
    // Anyone can turn an ECDSA signature into another valid one, so it cannot serve as the digest.
    const [verify, text] = [crypto.createVerify(hash), crypto.createHash(hash)];
    return {
      update: (data) => [verify.update(data), text.update(data)],
      end: ([signature]) => ({
        isMatch: verify.verify(key, signature!, encoding),
        digest: text.digest(encoding),
      }),
    };
  };
}

function matches(given: readonly string[], expected: readonly string[]): boolean {
  return given.some((each) => expected.some((own) => isEqualInConstantTime(each, own)));
}

/** The time depends only on the length of `given`, so it reveals neither the content nor the length of a token. */
function isEqualInConstantTime(given: string, expected: string): boolean {
  let difference = given.length ^ expected.length;
  for (let at = 0; at < given.length; at += 1)
    difference |= given.charCodeAt(at) ^ expected.charCodeAt(at % expected.length);
  return difference === 0;
}

const WRONG_BODY: Unverified = {
  reason: "SIGNATURE_MISMATCH",
  message:
    "The body does not have the hash in the URL's bodySHA256, or is a form of more than 1,000 fields. Probably a proxy changed it.",
};
const WRONG_TOKEN: Unverified = {
  reason: "SIGNATURE_MISMATCH",
  message: "The token does not match. Probably the source or the sender has the wrong secret.",
};

function mismatch(format: SignatureFormat, { url, header }: RequestHead): Unverified {
  const absent = signedHeadersOf(format).find((name) => header(name) === undefined);
  if (absent !== undefined) return malformed(`The signed header ${absent} is missing.`);
  const secret = format.secret === "ecdsa" ? "public key" : "secret";
  let message = `The signature does not match. Probably the source has the wrong ${secret}, or a proxy changed the body.`;
  if (signsUrl(format)) {
    // A query can hold secrets.
    const [assumed, query] = url.split("?", 2);
    const added = query === undefined ? "" : " and the request's query";
    message += ` Or the provider signed another URL: Weir assumed ${assumed}${added}, from WEIR_PUBLIC_URL.`;
  }
  return { reason: "SIGNATURE_MISMATCH", message };
}

function missing({ header: name }: SignatureFormat, header: HeaderOf): Unverified {
  const other = Object.values(PROVIDERS).find(({ format }) => header(format.header));
  const cause =
    other === undefined
      ? "Probably no secret is set at the provider, or someone else sent it."
      : `It has ${other.format.header}, so the source's provider should probably be ${other.label}.`;
  return { reason: "SIGNATURE_MISSING", message: `The request has no header ${name}. ${cause}` };
}

function malformed(problem: string): Unverified {
  return { reason: "SIGNATURE_MALFORMED", message: `${problem} Probably the source has the wrong scheme.` };
}

const UNITS: Readonly<Record<number, string>> = { 1: "milliseconds", 1_000: "seconds" };

/** By the power of ten by which a timestamp is off. */
const WRONG_UNITS: Readonly<Record<number, string>> = {
  3: "in milliseconds, and the scheme expects seconds. Use a custom scheme with ${timestamp_ms} in place of ${timestamp}.",
  [-3]: "in seconds, and the scheme expects milliseconds. Use a custom scheme with ${timestamp} in place of ${timestamp_ms}.",
};

function checkAge(signedAt: number, now: number): Unverified | undefined {
  const seconds = Math.floor(now / 1_000) - Math.floor(signedAt / 1_000);
  if (Math.abs(seconds) <= TOLERANCE_SECONDS) return undefined;
  const wrongUnit = WRONG_UNITS[Math.round(Math.log10(signedAt / now))];
  if (wrongUnit !== undefined)
    return {
      reason: "TIME_OUT_OF_WINDOW",
      message: `The signature matches, but its timestamp is ${wrongUnit}`,
    };
  const offset = seconds > 0 ? `${seconds} s old` : `${-seconds} s ahead`;
  return {
    reason: "TIME_OUT_OF_WINDOW",
    message: `The signature matches, but its timestamp is ${offset}, and the limit is ${TOLERANCE_SECONDS} s. Probably a clock is wrong, or someone replayed the request.`,
  };
}
