import { PROVIDERS } from "../signatures/providers.ts";
import { formatOf, headersOf, type Scheme, withSecond } from "../signatures/scheme.ts";
import { signedHeadersOf } from "../signatures/signed-text.ts";
import { checkCustomHeader } from "../subscriptions/custom-headers.ts";
import { extensionOf, type Kept } from "./kept.ts";

const MAX_NAMES = 10;

/** A handler or its proxy would trust these, and a signature rarely covers them. */
const ROUTING =
  /^(forwarded|via|tracestate|x-(forwarded-.*|real-ip|(original|rewrite)-ur[il]|(http-)?method(-override)?))$/;

/** The headers in which any sender's credential or any provider's signature can arrive, in lower case. */
const SECRET_HEADERS: ReadonlySet<string> = new Set(
  Object.values(PROVIDERS)
    .flatMap(({ format }) => withSecond(format))
    .map(({ header }) => header.toLowerCase())
    .concat("authorization", "cookie"),
);

/**
 * Checks a source's lists of what to keep. The result is meaningful only if no problem was reported.
 *
 * @param check gets the fields' paths in the message Source.
 */
export function readKept(
  {
    keptHeaders,
    keptQueryParameters,
  }: Readonly<Record<"keptHeaders" | "keptQueryParameters", readonly string[]>>,
  scheme: Scheme,
  check: (field: string, problem: string | undefined) => void,
): Kept {
  const { handshakes = [] } = PROVIDERS[scheme.provider].inbound;

  function checkHeader(given: string, at: number): string | undefined {
    const name = given.toLowerCase();
    const problem = checkKeptHeader(name, scheme);
    if (problem !== undefined) return problem;
    const isRepeated = keptHeaders.slice(0, at).some((other) => extensionOf(other) === extensionOf(name));
    return isRepeated
      ? `An earlier header is kept as ${extensionOf(name)} too. Remove one of them.`
      : undefined;
  }

  function checkParameter(name: string): string | undefined {
    if (!/^[\w.[\]-]{1,64}$/.test(name)) return "Give a name of 1 to 64 letters, digits and _ . - [ ].";
    const isSecret = handshakes.some(({ verifyToken }) => verifyToken === `query:${name}`);
    return isSecret ? "This parameter holds the verify token, so it is never kept. Remove it." : undefined;
  }

  for (const [field, names, checkName] of [
    ["kept_headers", keptHeaders, checkHeader],
    ["kept_query_parameters", keptQueryParameters, checkParameter],
  ] as const) {
    if (names.length > MAX_NAMES) check(field, `At most ${MAX_NAMES} names are allowed.`);
    else for (const [at, name] of names.entries()) check(`${field}[${at}]`, checkName(name, at));
  }
  return {
    ...(keptHeaders.length > 0 && { headers: keptHeaders }),
    ...(keptQueryParameters.length > 0 && { query: keptQueryParameters }),
  };
}

/** Adds the headers that a scheme signs to a source's lists, because its handler checks them. Those that cannot be listed stay out. */
export function withSignedHeaders(kept: Kept, scheme: Scheme): Kept {
  const signed = signedHeadersOf(formatOf(scheme)).filter(
    (name) => checkKeptHeader(name.toLowerCase(), scheme) === undefined,
  );
  return { ...kept, headers: [...signed, ...(kept.headers ?? [])] };
}

/** Returns why a source cannot keep the header with this lower-case name, or undefined if it can. */
export function checkKeptHeader(name: string, scheme: Scheme): string | undefined {
  if (!/^[a-z\d][a-z\d-]{0,63}$/.test(name))
    return "Give a header name of 1 to 64 letters, digits and hyphens.";
  if (headersOf(formatOf(scheme)).some((own) => own.toLowerCase() === name) || SECRET_HEADERS.has(name))
    return "This header belongs to a signature or holds a credential, so it is never kept. Remove it.";
  if (name === "user-agent" || checkCustomHeader(name, "any") !== undefined)
    return "Weir sets this header itself when it forwards. Remove it.";
  return ROUTING.test(name)
    ? "With this header, a sender could misdirect the forwarded request. Remove it."
    : undefined;
}
