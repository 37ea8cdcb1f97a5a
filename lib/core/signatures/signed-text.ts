import { decodeFormText, percentEncode, UNRESERVED } from "../encoding/percent.ts";
import { type SignatureFormat } from "./formats.ts";

/** Returns a request's header, by its name in any case. */
export type HeaderOf = (name: string) => string | undefined;

/** What a signature can cover, apart from the body. */
export interface Covered {
  readonly id: string;
  /** As the request writes it. */
  readonly timestamp: string;
  readonly method: string;
  /** With its query. */
  readonly url: string;
  readonly header: HeaderOf;
}

const HEADER_PREFIX = "header.";

/** Splits a format's text at its placeholders, whose names are at the odd positions of the result. */
export function partsOf(text: string): string[] {
  return text.split(/\$\{([\w.-]+)\}/);
}

/** The names of a text's placeholders. */
export function placeholdersOf(text: string): string[] {
  return partsOf(text).filter((_, at) => at % 2 === 1);
}

/** Whether a placeholder stands for the timestamp, in either unit. */
export function isTimestamp(name: string): boolean {
  return name === "timestamp" || name === "timestamp_ms";
}

/** The milliseconds in one unit of a format's timestamps. */
export function timestampUnitOf({ signedText, value }: SignatureFormat): number {
  return (signedText + value).includes("${timestamp_ms}") ? 1 : 1_000;
}

/** The headers that a signed text names with `${header.NAME}`. */
export function signedHeadersOf({ signedText }: Pick<SignatureFormat, "signedText">): string[] {
  return placeholdersOf(signedText)
    .filter((name) => name.startsWith(HEADER_PREFIX))
    .map((name) => name.slice(HEADER_PREFIX.length));
}

/** Writes a request's signed text, in the two parts that surround the body. */
export type SignedText = Readonly<
  Record<"before" | "after", (covered: Covered, to: { update(data: string | Uint8Array): unknown }) => void>
>;

/** A header that the request lacks is empty. */
export function compileSignedText({ signedText }: SignatureFormat): SignedText {
  const [before, after] = signedText.split("${body}").map((text): SignedText["before"] => {
    const parts = partsOf(text);
    return (covered, to) => {
      for (const [at, part] of parts.entries())
        if (part !== "") to.update(at % 2 === 0 ? part : valueOf(part, covered));
    };
  });
  return { before: before!, after: after! };
}

function valueOf(name: string, covered: Covered): string | Uint8Array {
  if (isTimestamp(name)) return covered.timestamp;
  if (!name.startsWith(HEADER_PREFIX)) return covered[name as "id" | "method" | "url"];
  // Each character of a header stands for one byte.
  return Uint8Array.from(covered.header(name.slice(HEADER_PREFIX.length)) ?? "", (each) =>
    each.charCodeAt(0),
  );
}

/** The escapes that HubSpot decodes, which are those of ! $ ' ( ) * , / : ; ? and @. */
const DECODED = /%(?:2[14789ACF]|3[ABF]|40)/gi;

/** The spellings of a request's URL that its sender may have signed. The first is the same for equivalent requests. */
export function spellingsOf({ urlMayDiffer }: SignatureFormat, url: string): string[] {
  if (urlMayDiffer === undefined) return [url];
  if (urlMayDiffer === "in escapes") return [...new Set([url.replaceAll(DECODED, decodeURIComponent), url])];
  const [, host, port = "", path, query = ""] = /^(.*?\/\/[^/]*?)(:\d+)?(\/[^?]*)(.*)$/s.exec(url)!;
  const defaultPort = url.startsWith("https:") ? ":443" : ":80";
  const asParsedUrl = query.replaceAll(/["'<>]/g, (each) => percentEncode(each, UNRESERVED));
  return [...new Set([encodeAgain(query), asParsedUrl, query])].flatMap((spelling) =>
    ["", port || defaultPort].map((each) => `${host}${each}${path}${spelling}`),
  );
}

/** Writes a query, with its "?", as Node.js's querystring would after parsing it: the values of one name come together. */
function encodeAgain(query: string): string {
  const parameters = (query.slice(1).match(/[^&]+/g) ?? []).map((parameter) =>
    parameter.split(/=(.*)/s, 2).map((part) => encodeURIComponent(decodeFormText(part))),
  );
  const grouped = Object.values(Object.groupBy(parameters, ([name]) => name!)).flatMap((group) => group!);
  return query && `?${grouped.map(([name, value = ""]) => `${name}=${value}`).join("&")}`;
}
