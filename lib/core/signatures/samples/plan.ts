import { type WebhookDestination } from "../../subscriptions/subscription.ts";
import { type SignatureFormat } from "../formats.ts";
import { partsOf, placeholdersOf } from "../signed-text.ts";

/** What a sample receiver gets. */
export interface Received {
  readonly signature: SignatureFormat;
  /** The standard signature is made with a private key, so it is verified with the public one. */
  readonly isEd25519: boolean;
  readonly format: WebhookDestination["format"];
}

/** What a receiver must do, in no particular language. Its texts are string literals in all of them. */
export interface Plan extends Pick<SignatureFormat, "hash" | "encoding">, Pick<Received, "isEd25519"> {
  readonly isKeyBase64: boolean;
  readonly header: string;
  readonly separator: string | undefined;
  readonly idHeader: string | undefined;
  /** Set if the signed text or the expected value has the timestamp, and it is in a header of its own. */
  readonly timestampHeader: string | undefined;
  /** Set if it is in the signature's header instead: a regular expression whose group is the timestamp. */
  readonly timestampPattern: string | undefined;
  readonly isTimestampSigned: boolean;
  /** Expressions for the signed text before and after the body. Undefined if there is none. */
  readonly before: string | undefined;
  readonly after: string | undefined;
  /** An expression for the header's value, or for the item of its list that has the signature. */
  readonly expected: string;
  /** Where the request has the event: in an envelope, with or without its data; in headers and the body; or as a template says. */
  readonly body: "event" | "thin" | "binary" | "template";
}

/** Whether there is sample code for a format: an HMAC of the body, and perhaps of an id and a timestamp in seconds. */
export function hasSample({ secret, signedText, value }: SignatureFormat): boolean {
  const known = ["body", "id", "timestamp", "signature"];
  return secret !== "ecdsa" && placeholdersOf(signedText + value).every((name) => known.includes(name));
}

/** The expressions of the result use the variables `webhookId`, `timestamp` and `signature`, unless `idVariable` renames the first. */
export function planOf({ signature, isEd25519, format }: Received, idVariable = "webhookId"): Plan {
  const { header, value, separator, signedText, hash, encoding, idHeader, timestampHeader } = signature;
  const item = (separator ? value.split(separator) : [value]).find((each) => each.includes("${signature}"))!;
  const needsTimestamp = (signedText + item).includes("${timestamp}");
  const [before, after] = signedText.split("${body}").map((text) => concatenation(text, idVariable));
  return {
    hash,
    encoding,
    isEd25519,
    isKeyBase64: signature.secret === "base64",
    header: literal(header),
    separator: separator && literal(separator),
    idHeader: idHeader && literal(idHeader),
    timestampHeader: needsTimestamp && timestampHeader ? literal(timestampHeader) : undefined,
    timestampPattern: needsTimestamp && !timestampHeader ? literal(timestampPatternOf(value)) : undefined,
    isTimestampSigned: signedText.includes("${timestamp}"),
    before,
    after,
    expected: concatenation(item, idVariable)!,
    body: format === "json" || format === "structured" ? "event" : format,
  };
}

/** Joins lines of code, and leaves out the entries that are not text. */
export function lines(...all: readonly (string | false | undefined)[]): string {
  return all.filter((line) => typeof line === "string").join("\n");
}

function literal(text: string): string {
  // Go allows no byte order mark in its source.
  return JSON.stringify(text).replaceAll("\ufeff", "\\ufeff");
}

function concatenation(text: string, idVariable: string): string | undefined {
  const terms = partsOf(text).flatMap((part, at) => {
    if (at % 2 === 1) return part === "id" ? idVariable : part;
    return part === "" ? [] : literal(part);
  });
  return terms.join(" + ") || undefined;
}

/** The timestamp's fixed length keeps it apart from digits beside it. */
function timestampPatternOf(value: string): string {
  const parts = partsOf(value).map((part, at) => {
    if (at % 2 === 0) return part.replaceAll(/[\\^$.*+?()[\]{}|]/g, "\\$&");
    return part === "timestamp" ? "([0-9]{10})" : ".+";
  });
  return `^${parts.join("")}$`;
}
