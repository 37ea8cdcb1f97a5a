import { type SignatureFormat } from "../signatures/formats.ts";
import { EXTRA_PROVIDERS, PROVIDER_NAMES } from "../signatures/providers.ts";
import { formatOf, readScheme, type Scheme, type SchemeMessage } from "../signatures/scheme.ts";
import { checkCustomHeader } from "./custom-headers.ts";
import { eventHeaderField, parseEventHeaders } from "./event-headers.ts";

/** The settings of a webhook that add headers to its requests. */
export interface AddedHeaders {
  /** The names of its custom headers. */
  readonly custom: readonly string[];
  readonly hasOAuth: boolean;
  /** That of its extra signature. */
  readonly scheme: SchemeMessage | undefined;
  readonly eventHeaders: Readonly<Record<string, string>>;
}

type Check = (field: string, problem: string | undefined) => void;

const SCHEME_FIELD = "extra_signature.scheme";

/**
 * Checks a webhook's extra signature and event headers, and that no header is set twice. Returns the scheme with its
 * defaults, which is meaningful only if no problem was reported.
 *
 * @param check gets the fields' paths in the message Webhook.
 */
export function readAddedHeaders(
  { custom, hasOAuth, scheme: message, eventHeaders }: AddedHeaders,
  tenant: string | undefined,
  check: Check,
): Scheme | undefined {
  const owners = new Map([["user-agent", "Weir"]]);
  if (hasOAuth) owners.set("authorization", "OAuth");
  for (const name of custom) owners.set(name.toLowerCase(), "a custom header");

  function take(field: string, name: string, owner: string): void {
    const other = owners.get(name.toLowerCase());
    if (other === undefined) owners.set(name.toLowerCase(), owner);
    else if (other === "Weir") check(field, "To replace User-Agent, set user_agent.");
    else check(field, `The header ${name} is already set by ${other}. Remove one of them.`);
  }

  const scheme = message && readExtraScheme(message, check);
  const { header, timestampHeader, idHeader }: Partial<SignatureFormat> = scheme ? formatOf(scheme) : {};
  for (const [field, name] of Object.entries({ header, timestamp_header: timestampHeader })) {
    if (name === undefined) continue;
    const path = scheme!.provider === "custom" ? `${SCHEME_FIELD}.${field}` : SCHEME_FIELD;
    check(path, checkCustomHeader(name, "any"));
    take(path, name, "the extra signature");
  }

  const parsed = parseEventHeaders(eventHeaders, tenant);
  const names = parsed.ok ? Object.keys(eventHeaders) : [];
  if (!parsed.ok) for (const { field, description } of parsed.violations) check(field, description);
  for (const name of names) take(eventHeaderField(name), name, "another event header");
  // An event header may supply the id that is signed.
  if (idHeader !== undefined && !names.some((name) => name.toLowerCase() === idHeader))
    take(SCHEME_FIELD, idHeader, "the extra signature");
  return scheme;
}

function readExtraScheme(message: SchemeMessage, check: Check): Scheme | undefined {
  let isValid = true;
  const report: Check = (field, problem) => {
    isValid &&= problem === undefined;
    check(`${SCHEME_FIELD}.${field}`, problem);
  };
  const provider = PROVIDER_NAMES[message.provider - 1];
  if (provider === "standard")
    report("provider", "Every request has this signature already. Choose another, or remove it.");
  else if (provider === undefined) report("provider", `Choose one of: ${EXTRA_PROVIDERS.join(", ")}.`);
  else if (!EXTRA_PROVIDERS.includes(provider))
    report("provider", "A token is no signature. Send it in a custom header.");
  const scheme = isValid ? readScheme(message, report) : undefined;
  return isValid ? scheme : undefined;
}
