import { decodeBase64 } from "../encoding/base64.ts";
import { encodeUtf8 } from "../encoding/utf8.ts";
import { checkSigningSecret } from "../subscriptions/signing-secret.ts";
import { ENCODINGS, HASHES, type SignatureFormat } from "./formats.ts";
import { PROVIDER_NAMES, type ProviderName, PROVIDERS } from "./providers.ts";
import { type HeaderOf, isTimestamp, placeholdersOf, signedHeadersOf } from "./signed-text.ts";

/** A scheme as it is stored: a provider, and what the user chose if that is "custom" or "token". */
export interface Scheme extends Partial<Pick<SignatureFormat, Choice>> {
  readonly provider: ProviderName;
}

type Choice = "header" | "signedText" | "hash" | "encoding" | "value" | "timestampHeader";

/** The fields of the message SignatureScheme. */
export interface SchemeMessage {
  readonly provider: number;
  readonly header: string;
  readonly signedText: string;
  readonly hash: number;
  readonly encoding: number;
  readonly value: string;
  readonly timestampHeader: string;
}

const MAX_TEXT_LENGTH = 256;
const MAX_SECRET_BYTES = 1_024;

/** Ends a custom value that is a list, and has its separator, as in "v1=${signature},...". */
const LIST_END = /([,; ])\.\.\.$/;
const TIMESTAMPS = ["timestamp", "timestamp_ms"];

export function formatOf({ provider, ...chosen }: Scheme): SignatureFormat {
  const format = { ...PROVIDERS[provider].format, ...chosen };
  const separator = provider === "custom" ? LIST_END.exec(format.value)?.[1] : undefined;
  return separator === undefined
    ? format
    : { ...format, separator, value: format.value.replace(LIST_END, "") };
}

/** Whether a format's signature covers a timestamp. */
export function signsTimestamp({ signedText }: SignatureFormat): boolean {
  return placeholdersOf(signedText).some(isTimestamp);
}

/** Whether a format's signature covers the request's URL, with its query. */
export function signsUrl({ signedText }: SignatureFormat): boolean {
  return signedText.includes("${url}");
}

/** Whether a secret can be the key of a format's alternative, as GitLab's signing tokens are. */
export function isSigningToken({ alternative }: SignatureFormat, secret: string): boolean {
  return alternative !== undefined && checkSigningSecret(secret) === undefined;
}

/** Whether a request has the header of a format's signature or token, or that of its alternative. */
export function hasSignature(format: SignatureFormat, header: HeaderOf): boolean {
  return [format, format.alternative].some((each) => each && header(each.header));
}

/** A format, and that of its second signature if it has one. */
export function withSecond(format: SignatureFormat): SignatureFormat[] {
  return format.second ? [format, { ...format, ...format.second }] : [format];
}

/** The headers that a format's signer sets. */
export function headersOf({ header, timestampHeader, idHeader }: SignatureFormat): string[] {
  return [idHeader, timestampHeader, header].filter((name) => name !== undefined);
}

/** The reverse of {@link readScheme}. */
export function toSchemeMessage(scheme: Scheme): SchemeMessage {
  const { header = "", signedText = "", value = "", timestampHeader = "" } = scheme;
  return {
    provider: PROVIDER_NAMES.indexOf(scheme.provider) + 1,
    header,
    signedText,
    hash: HASHES.indexOf(scheme.hash!) + 1,
    encoding: ENCODINGS.indexOf(scheme.encoding!) + 1,
    value,
    timestampHeader,
  };
}

/**
 * Checks a message and fills in the defaults. The result is meaningful only if no problem was reported.
 *
 * @param check gets the fields' names as they are in the message, such as "signed_text".
 */
export function readScheme(
  message: SchemeMessage,
  check: (field: string, problem: string | undefined) => void,
): Scheme {
  const provider = PROVIDER_NAMES[message.provider - 1];
  if (provider === undefined) {
    check("provider", `Choose one of: ${PROVIDER_NAMES.join(", ")}.`);
    return { provider: "standard" };
  }
  const { header, timestampHeader } = message;
  const ofHmac = {
    signed_text: message.signedText,
    hash: message.hash,
    encoding: message.encoding,
    timestamp_header: timestampHeader,
  };
  const { label, format } = PROVIDERS[provider];
  if (provider !== "custom") {
    const unused = provider === "token" ? ofHmac : { header, value: message.value, ...ofHmac };
    for (const [field, given] of Object.entries(unused))
      if (given) check(field, `${label} does not use this. Remove it, or choose the custom provider.`);
    if (provider !== "token") return { provider };
  }

  const value = message.value || format.value;
  check("header", checkHeaderName(header));
  check("value", checkValue(value, provider === "custom" ? TIMESTAMPS : []));
  if (provider === "token") return { provider, header, value };

  const signedText = message.signedText || format.signedText;
  const [hash, encoding] = [HASHES[(message.hash || 1) - 1], ENCODINGS[(message.encoding || 1) - 1]];
  check("signed_text", checkSignedText(signedText, value, [header, timestampHeader]));
  if (hash === undefined) check("hash", `Must be one of: ${HASHES.join(", ")}.`);
  if (encoding === undefined) check("encoding", `Must be one of: ${ENCODINGS.join(", ")}.`);
  if (timestampHeader !== "") {
    const isSame = timestampHeader.toLowerCase() === header.toLowerCase();
    const problem = isSame
      ? "This is the signature's header. Put ${timestamp} in the value instead."
      : undefined;
    check("timestamp_header", problem ?? checkHeaderName(timestampHeader));
  } else if (placeholdersOf(signedText).some(isTimestamp) && !placeholdersOf(value).some(isTimestamp))
    check(
      "timestamp_header",
      "The timestamp is signed but not sent. Name its header, or put ${timestamp} in the value.",
    );
  return {
    provider,
    header,
    signedText,
    hash: hash ?? format.hash,
    encoding: encoding ?? format.encoding,
    value,
    ...(timestampHeader && { timestampHeader }),
  };
}

function checkSignedText(
  signedText: string,
  value: string,
  ownHeaders: readonly string[],
): string | undefined {
  const problem = checkPlaceholders(signedText, "body", [...TIMESTAMPS, "url", "method", "header.NAME"]);
  if (problem !== undefined) return problem;
  if (TIMESTAMPS.every((name) => (signedText + value).includes(`\${${name}}`)))
    return "A scheme has one timestamp. Use either ${timestamp} or ${timestamp_ms}, here and in the value.";
  const own = ownHeaders.map((name) => name.toLowerCase());
  return signedHeadersOf({ signedText }).some((name) => own.includes(name.toLowerCase()))
    ? "This signs one of the scheme's own headers. For the timestamp, write ${timestamp} or ${timestamp_ms}."
    : undefined;
}

function checkHeaderName(name: string): string | undefined {
  return /^[A-Za-z0-9][\w.-]{0,127}$/.test(name)
    ? undefined
    : "Give a header name of 1 to 128 letters, digits and hyphens, such as X-Signature.";
}

function checkValue(value: string, optional: readonly string[]): string | undefined {
  if (!/^[!-~]([ -~]*[!-~])?$/.test(value)) return "Must be printable ASCII, without spaces at either end.";
  if (/\$\{\w+\}\$\{/.test(value)) return "Put a separator between the placeholders.";
  return checkPlaceholders(value, "signature", optional);
}

function checkPlaceholders(text: string, required: string, optional: readonly string[]): string | undefined {
  if (text.length > MAX_TEXT_LENGTH) return `Must be at most ${MAX_TEXT_LENGTH} characters.`;
  if (/\0/.test(text) || !text.isWellFormed()) return "Must not contain a NUL or an unpaired surrogate.";
  const allowed = [required, ...optional].map((name) => `\${${name}}`);
  const used: readonly string[] = text.match(/\$\{[^}]*\}?/g) ?? [];
  const kinds = used.map((each) =>
    each.replace(/^\$\{header\.[A-Za-z0-9][\w.-]*\}$/, () => "${header.NAME}"),
  );
  if (kinds.some((each) => !allowed.includes(each)))
    return `The only placeholders are: ${allowed.join(", ")}.`;
  if (new Set(used).size < used.length) return "Use each placeholder only once.";
  return used.includes(allowed[0]!) ? undefined : `Must contain ${allowed[0]}.`;
}

/** The key that a secret stands for. Undefined if the format wants base64, and the secret is not. */
export function keyOf(format: SignatureFormat, secret: string): Uint8Array | undefined {
  if (format.secret !== "base64") return encodeUtf8(secret);
  const text = secret.replace(/^whsec_/, "");
  return decodeBase64(text.padEnd(Math.ceil(text.length / 4) * 4, "="));
}

/** Returns why a format cannot use a secret, or undefined if it can. The text never contains the secret. */
export function checkSecret(format: SignatureFormat, secret: string): string | undefined {
  if (secret === "") return "Give a secret. It cannot be empty.";
  if (encodeUtf8(secret).length > MAX_SECRET_BYTES)
    return `The secret is longer than ${MAX_SECRET_BYTES} bytes.`;
  if (!secret.isWellFormed()) return "The secret contains an unpaired surrogate.";
  if (format.secret === "token" && !/^[!-~]([ -~]*[!-~])?$/.test(secret))
    return "A token must be printable ASCII, without spaces at either end.";
  return keyOf(format, secret)?.length ? undefined : "This provider's secrets are whsec_ followed by base64.";
}
