// RFC 3986 § 3.3: a path consists of pchar and "/", and § 3.4 and § 3.5 add "?". Percent-encodings are checked
// separately, because a repeated character class matches in linear time without a stack, while a repeated alternation
// does not.
const SEGMENT = "A-Za-z0-9\\-._~!$&'()*+,;=:@%";
const QUERY = `${SEGMENT}/?`;
// An authority (§ 3.2) needs characters beyond those of a path only if its host is in brackets.
const BRACKETED_HOST = `//(?:[${SEGMENT}]*@)?\\[[A-Za-z0-9\\-._~!$&'()*+,;=:]+\\](?::[0-9]*)?(?![^/?#])`;
const AFTER_SCHEME = `(?:${BRACKETED_HOST})?[${SEGMENT}/]*(?:\\?[${QUERY}]*)?(?:#[${QUERY}]*)?$`;

const ABSOLUTE = new RegExp(`^[A-Za-z][A-Za-z0-9+\\-.]*:${AFTER_SCHEME}`);
// A colon in the first segment would end a scheme (§ 4.2).
const RELATIVE = new RegExp(`^(?![^/?#]*:)${AFTER_SCHEME}`);
const BROKEN_PERCENT = /%(?![0-9A-Fa-f]{2})/;

/** The patterns behind the functions below, for the outbox's SQL. PostgreSQL reads them as JavaScript does. */
export const URI_PATTERNS: Readonly<Record<"absolute" | "relative" | "brokenPercent", RegExp>> = {
  absolute: ABSOLUTE,
  relative: RELATIVE,
  brokenPercent: BROKEN_PERCENT,
};

/**
 * Whether the text is a URI-reference (RFC 3986 § 4.1). Checks the scheme syntax, the characters of each part and
 * percent-encodings, but no scheme-specific rules.
 */
export function isUriReference(text: string): boolean {
  return (ABSOLUTE.test(text) || RELATIVE.test(text)) && !BROKEN_PERCENT.test(text);
}

/**
 * Whether the text is a URI with a scheme (RFC 3986 § 3). The CloudEvents URI type (§ 4.3) excludes fragments, but they
 * are allowed here because schema URIs often have one.
 */
export function isUri(text: string): boolean {
  return ABSOLUTE.test(text) && !BROKEN_PERCENT.test(text);
}

/** Whether the text is a valid google.protobuf.Any type URL: a non-empty URI-reference. */
export function isTypeUrl(text: string): boolean {
  return text !== "" && isUriReference(text);
}
