import { type HttpResult } from "./http-client.ts";

/** Shorter text is as likely to be an ordinary word. */
const MIN_LENGTH = 8;
/** What escaping for a URL, HTML or JSON may change. */
const ESCAPABLE = /%[\da-f]{2}|[^\w-]/i;

/**
 * Returns a function that hides credentials in a response's body and Location, because error pages and redirects often
 * repeat the request. It also hides their longer parts, so that it finds a credential that was escaped or taken apart.
 */
export function createRedactor(credentials: readonly string[]): (result: HttpResult) => HttpResult {
  const secrets = [...new Set(credentials.flatMap((each) => [each, ...each.split(ESCAPABLE)]))]
    .filter(({ length }) => length >= MIN_LENGTH)
    .toSorted((a, b) => b.length - a.length);
  const hide = (text: string): string => secrets.reduce((rest, secret) => rest.replaceAll(secret, "…"), text);
  return (result) => {
    const { preview, headers } = result;
    if (secrets.length === 0 || preview === undefined) return result;
    const location = headers?.location && hide(headers.location);
    return { ...result, preview: hide(preview), headers: { ...headers, location } };
  };
}
