import { DEFAULT_LIMITS } from "../cloudevents/admission.ts";
import { asciiSet, LETTERS_AND_DIGITS } from "../encoding/ascii.ts";
import { decodeFormText, percentEncode } from "../encoding/percent.ts";
import { type CloudEvent } from "../event.ts";
import { type InboundFormat, type SignatureFormat } from "../signatures/formats.ts";
import { signsUrl } from "../signatures/scheme.ts";
import { type HeaderOf } from "../signatures/signed-text.ts";
import { checkCustomHeader } from "../subscriptions/custom-headers.ts";

// How a request's headers and query travel on its event, from the source to the request that forwards it.

/** The names of the headers and query parameters that a source's creator wants kept. An empty list is left out. */
export type Kept = Readonly<Partial<Record<"headers" | "query", readonly string[]>>>;

/** The longest value of a header that a source keeps. */
export const MAX_HEADER_BYTES = 512;
/** The longest query that a source keeps. */
export const MAX_QUERY_BYTES = 2_048;

const QUERY_EXTENSION = "providerquery";
/** An extension's name cannot spell a header's, so this one lists the names. */
const NAMES_EXTENSION = "providerheaders";
/** Lists the names of a provider's `extraHeaders`, which {@link canonicalKeptOf} leaves out. */
const EXTRA_NAMES_EXTENSION = "providerextraheaders";
/** Header names that describe an attempt. One that is missing here causes a dead letter, and so loses nothing. */
const ABOUT_ATTEMPT = /\b(retry|retries|attempts?|redelivery|time|timestamp|date|nonce|trace|request-id)\b/;
/** What a URL parser leaves as it is in a query. */
const UNENCODED = asciiSet(`${LETTERS_AND_DIGITS}!$%&()*+,-./:;=?@[\\]^_\`{|}~`);

/** The extension that holds a kept header, such as "headerxshopid" for X-Shop-Id. */
export function extensionOf(header: string): string {
  return `header${header.replaceAll("-", "").toLowerCase()}`.slice(0, DEFAULT_LIMITS.attributeNameBytes);
}

/** Adds a source's own lists to what its provider's requests keep. A URL that is signed keeps its whole query. */
export function withKept(
  inbound: InboundFormat,
  format: SignatureFormat,
  { headers = [], query = [] }: Kept,
): InboundFormat {
  const byExtension = new Map(
    [...headers, ...(inbound.keptHeaders ?? [])].map((name) => [extensionOf(name), name]),
  );
  return { ...inbound, keptHeaders: [...byExtension.values()], keptQuery: signsUrl(format) ? "all" : query };
}

/** Returns the parameters that a source keeps of a query, in their order and spelling. Neither has a "?". */
export function keptQueryOf({ keptQuery = [] }: InboundFormat, query: string): string {
  const kept = keptQuery === "all" ? query : selectParameters(query, (name) => keptQuery.includes(name));
  return percentEncode(kept, UNENCODED);
}

/** Returns the extensions that hold a request's kept query and headers. A value that could not be sent again is left out. */
export function keptExtensionsOf(
  inbound: InboundFormat,
  header: HeaderOf,
  keptQuery: string,
): (readonly [name: string, value: string])[] {
  const names = (inbound.keptHeaders ?? []).filter((name) => canSend(name, header(name)));
  const extra = (inbound.extraHeaders ?? []).filter(
    (name) => canSend(name, header(name)) && !names.map(extensionOf).includes(extensionOf(name)),
  );
  const extensions = [
    ...[...names, ...extra].map((name) => [extensionOf(name), header(name)!] as const),
    [NAMES_EXTENSION, names.join(",")] as const,
    [EXTRA_NAMES_EXTENSION, extra.join(",")] as const,
    [QUERY_EXTENSION, keptQuery] as const,
  ];
  return extensions.filter(([, value]) => value !== "");
}

/** The reverse of {@link keptExtensionsOf}. Any publisher can set these extensions, so call it only for a source's event. */
export function keptIn({ extensions }: CloudEvent): {
  readonly headers: readonly (readonly [name: string, value: string])[];
  readonly query: string | undefined;
} {
  const headers = [NAMES_EXTENSION, EXTRA_NAMES_EXTENSION]
    .flatMap((list) => extensions.get(list)?.split(",") ?? [])
    .map((name) => [name, extensions.get(extensionOf(name)) ?? ""] as const)
    .filter(([name, value]) => canSend(name, value));
  return { headers, query: extensions.get(QUERY_EXTENSION) };
}

/**
 * Returns the URL to which an event with this kept query is posted. A parameter that the URL has already is not added.
 *
 * @param href a parsed URL's. Parsing the result changes nothing in it, so it can be signed.
 */
export function withQuery(href: string, query: string | undefined): string {
  if (!query) return href;
  const [base, own = ""] = href.split("#")[0]!.split(/\?(.*)/s, 2);
  const ownNames = own === "" ? [] : own.split("&").map(nameOf);
  const added = selectParameters(query, (name) => !ownNames.includes(name));
  return added === "" ? href : `${base}?${own === "" ? "" : `${own}&`}${added}`;
}

/** Returns the decoded value of a query's first parameter with this name. */
export function parameterOf(query: string, name: string): string | undefined {
  const parameter = query.split("&").find((each) => nameOf(each) === name);
  return parameter && decodeFormText(parameter.replace(/^[^=]*=?/, ""));
}

/**
 * Returns a text that two kept queries share only if each parameter has the same values in both, or "" if there is no query.
 * Escapes and the order of different names do not count. Ids derive from it, so it must not change.
 */
export function canonicalQuery(keptQuery: string): string {
  if (keptQuery === "") return "";
  const parameters = keptQuery.split("&").map((each) => each.split(/=(.*)/s, 2).map(unescapeBytes));
  return JSON.stringify(parameters.toSorted(([a = ""], [b = ""]) => (a < b ? -1 : Number(a > b))));
}

/**
 * Like {@link canonicalQuery}, for the kept query and headers of a source's event. It leaves out the headers that can change
 * with each attempt.
 */
export function canonicalKeptOf({ extensions }: Pick<CloudEvent, "extensions">): string {
  const headers = (extensions.get(NAMES_EXTENSION)?.toLowerCase().split(",") ?? [])
    .filter((name) => !ABOUT_ATTEMPT.test(name))
    .toSorted()
    .map((name) => JSON.stringify([name, extensions.get(extensionOf(name))]));
  return canonicalQuery(extensions.get(QUERY_EXTENSION) ?? "") + headers.join("");
}

/** Makes a character of each byte, because decoding as UTF-8 would make different invalid bytes equal. */
function unescapeBytes(text: string): string {
  return text
    .replaceAll("+", " ")
    .replaceAll(/%([\da-f]{2})/gi, (_, hex: string) => String.fromCharCode(parseInt(hex, 16)));
}

function canSend(name: string, value = ""): boolean {
  return value.length <= MAX_HEADER_BYTES && checkCustomHeader(name, value) === undefined;
}

function selectParameters(query: string, isWanted: (name: string) => boolean): string {
  return query
    .split("&")
    .filter((parameter) => isWanted(nameOf(parameter)))
    .join("&");
}

function nameOf(parameter: string): string {
  return decodeFormText(parameter.split("=", 1)[0]!);
}
