import { type SignatureFormat } from "./formats.ts";
import { isTimestamp, partsOf } from "./signed-text.ts";

/** The pattern of a timestamp. With a leading zero, a digit could move between it and a body that is signed next to it. */
export const TIMESTAMP = "[1-9]\\d{0,14}";

const SEPARATORS = [",", ";", " "];

/** What the header with the signature says. */
export interface HeaderValue {
  readonly signatures: readonly string[];
  readonly timestamp: string | undefined;
}

/**
 * Creates the reader of a format's header. Items of a list that the format does not know, such as Stripe's v0, are ignored.
 * An HMAC's header may be a list even if the format does not say so, because senders repeat the signature during a rotation.
 */
export function createValueReader(format: SignatureFormat): (value: string) => HeaderValue {
  const { separator, secret } = format;
  const asWritten = createListReader(format, separator);
  if (separator !== undefined || secret === "token" || secret === "ecdsa") return asWritten;
  const asLists = SEPARATORS.map((each) => [each, createListReader(format, each)] as const);
  return (value) => {
    const lists = asLists.filter(([each]) => value.includes(each)).map(([, read]) => read(value));
    const all = [asWritten(value), ...lists].filter(({ isComplete }) => isComplete);
    return { signatures: all.flatMap(({ signatures }) => signatures), timestamp: all[0]?.timestamp };
  };
}

/** A value is complete if it has each of the format's items. */
function createListReader(
  format: SignatureFormat,
  separator: string | undefined,
): (value: string) => HeaderValue & { readonly isComplete: boolean } {
  const itemsOf = (value: string): string[] =>
    (separator === undefined ? [value] : value.split(separator)).map((item) => item.trim());
  const patterns = itemsOf(format.value).map(toPattern);
  const isHex = format.secret !== "token" && format.encoding === "hex";
  return (value) => {
    const items = itemsOf(value);
    const byPattern = patterns.map((pattern) =>
      items.map((item) => pattern.exec(item)).filter((match) => match !== null),
    );
    const found = byPattern.flat().map(({ groups }) => groups);
    const signatures = found.flatMap((groups) => groups?.["signature"] ?? []);
    return {
      signatures: isHex ? signatures.map((each) => each.toLowerCase()) : signatures,
      timestamp: found.find((groups) => groups?.["timestamp"])?.["timestamp"],
      isComplete: byPattern.every((each) => each.length > 0),
    };
  };
}

function toPattern(template: string): RegExp {
  const parts = partsOf(template).map((part, at) => {
    if (at % 2 === 0) return part.replaceAll(/\W/g, "\\$&");
    return isTimestamp(part) ? `(?<timestamp>${TIMESTAMP})` : "(?<signature>.+)";
  });
  return new RegExp(`^${parts.join("")}$`);
}
