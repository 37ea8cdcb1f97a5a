import { PROVIDERS, type SignatureFormat } from "./providers.ts";
import { keyOf } from "./scheme.ts";
import { type CreateHmac, partsOf } from "./signer.ts";

/** How far a signed timestamp may be from the server's clock, in either direction. */
export const TOLERANCE_SECONDS = 300;

/** Returns a request's header, by its name in any case. */
export type HeaderOf = (name: string) => string | undefined;

/** Why a request is not verified. */
export interface Unverified {
  readonly reason: "SIGNATURE_MISSING" | "SIGNATURE_MALFORMED" | "SIGNATURE_MISMATCH" | "TIME_OUT_OF_WINDOW";
  /** The likely cause. It quotes nothing from the request, and no secret. */
  readonly message: string;
}

/** Verifies one request while its body arrives, so that the body need not be kept. */
export interface Verification {
  update(chunk: Uint8Array): void;
  /** Call it once, after the last chunk. Returns undefined if the request is verified. */
  finish(): Unverified | undefined;
  /** After `finish`, the HMAC of what was signed, which a replay shares however it is written. A token has none. */
  readonly digest?: string | undefined;
}

/**
 * Begins to verify a request, or says why its headers rule that out.
 *
 * @param now in milliseconds since 1970.
 */
export type Verifier = (header: HeaderOf, now: number) => Verification | Unverified;

// With a leading zero, a digit could move between the timestamp and a body that is signed next to it.
const SECONDS = "[1-9]\\d{0,14}";
const IS_SECONDS = new RegExp(`^${SECONDS}$`);

/**
 * Creates the verifier of a format. Any of a request's signatures may match any of the secrets. A timestamp that is not
 * signed proves nothing, so it is not checked.
 *
 * @param secrets those that `checkSecret` accepts.
 */
export function createVerifier(
  format: SignatureFormat,
  secrets: readonly string[],
  createHmac: CreateHmac,
): Verifier {
  const { idHeader, timestampHeader } = format;
  const readValue = createValueReader(format);
  const isTimed = format.signedText.includes("${timestamp}");
  const [before = [], after = []] = format.signedText.split("${body}").map(partsOf);
  const keys = secrets.map((secret) => keyOf(format, secret)!);

  return (header, now) => {
    const value = header(format.header);
    if (!value) return missing(format, header);
    const { signatures, timestamp: inValue } = readValue(value);
    if (signatures.length === 0 || (isTimed && timestampHeader === undefined && inValue === undefined))
      return malformed(`The header ${format.header} does not have the form ${format.value}.`);
    if (format.secret === "token")
      return { update() {}, finish: () => (matches(signatures, secrets) ? undefined : WRONG_TOKEN) };

    const timestamp = inValue ?? (timestampHeader && header(timestampHeader)) ?? "";
    if (isTimed && !IS_SECONDS.test(timestamp))
      return malformed(`The header ${timestampHeader} is missing, or is not a time in seconds.`);
    const id = (idHeader && header(idHeader)) ?? "";
    if (idHeader !== undefined && id === "") return malformed(`The header ${idHeader} is missing.`);

    const fill = (parts: readonly string[]): string =>
      parts.map((part, at) => (at % 2 === 0 ? part : part === "id" ? id : timestamp)).join("");
    const hmacs = keys.map((key) => createHmac(format.hash, key));
    const update = (data: string | Uint8Array): void => {
      if (data.length > 0) for (const hmac of hmacs) hmac.update(data);
    };
    update(fill(before));
    let expected: readonly string[] = [];
    return {
      update,
      get digest() {
        return expected[0];
      },
      finish() {
        update(fill(after));
        expected = hmacs.map((hmac) => hmac.digest(format.encoding));
        if (!matches(signatures, expected)) return WRONG_SIGNATURE;
        return isTimed ? checkAge(Math.floor(now / 1_000) - Number(timestamp)) : undefined;
      },
    };
  };
}

interface HeaderValue {
  readonly signatures: readonly string[];
  readonly timestamp: string | undefined;
}

/** Items of a list that the format does not know, such as Stripe's v0, are ignored. */
function createValueReader(format: SignatureFormat): (value: string) => HeaderValue {
  const { separator } = format;
  const itemsOf = (value: string): string[] => (separator === undefined ? [value] : value.split(separator));
  const patterns = itemsOf(format.value).map(toPattern);
  const isHex = format.secret !== "token" && format.encoding === "hex";
  return (value) => {
    const signatures: string[] = [];
    let timestamp: string | undefined;
    for (const item of itemsOf(value))
      for (const pattern of patterns) {
        const found = pattern.exec(item.trim())?.groups;
        const signature = found?.["signature"];
        if (signature !== undefined) signatures.push(isHex ? signature.toLowerCase() : signature);
        timestamp ??= found?.["timestamp"];
      }
    return { signatures, timestamp };
  };
}

function toPattern(template: string): RegExp {
  const parts = partsOf(template).map((part, at) => {
    if (at % 2 === 0) return part.replaceAll(/\W/g, "\\$&");
    return `(?<${part}>${part === "timestamp" ? SECONDS : ".+"})`;
  });
  return new RegExp(`^${parts.join("")}$`);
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

const WRONG_SIGNATURE: Unverified = {
  reason: "SIGNATURE_MISMATCH",
  message:
    "The signature does not match. Probably the source has the wrong secret, or a proxy changed the body.",
};
const WRONG_TOKEN: Unverified = {
  reason: "SIGNATURE_MISMATCH",
  message: "The token does not match. Probably the source or the sender has the wrong secret.",
};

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

function checkAge(seconds: number): Unverified | undefined {
  if (Math.abs(seconds) <= TOLERANCE_SECONDS) return undefined;
  const offset = seconds > 0 ? `${seconds} s old` : `${-seconds} s ahead`;
  return {
    reason: "TIME_OUT_OF_WINDOW",
    message: `The signature matches, but its timestamp is ${offset}, and the limit is ${TOLERANCE_SECONDS} s. Probably a clock is wrong, or someone replayed the request.`,
  };
}
