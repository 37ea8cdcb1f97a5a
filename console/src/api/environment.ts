import { DEFAULT_SCOPE_CLAIMS, type ScopeClaims } from "#core/scope-claims.ts";

/** The console's root URL, with a trailing slash. The server sets it with a base element. */
export const CONSOLE_URL = new URL(".", document.baseURI);

/** Weir's URL, without a trailing slash. */
export const API_URL = new URL("..", CONSOLE_URL).href.replace(/\/$/, "");

/** The nonce that a style element needs under the Content-Security-Policy. */
export const CSP_NONCE = document.querySelector<HTMLMetaElement>('meta[name="csp-nonce"]')?.content ?? "";

/** How to sign in with an OpenID Connect provider. */
export interface OidcConfig {
  readonly issuer: string;
  readonly clientId: string;
  readonly scope: string;
  readonly audience?: string | null;
}

interface Config {
  readonly oidc: OidcConfig | null;
  readonly scopeClaims: ScopeClaims;
  readonly traceUrlTemplate: string | null;
}

const DEFAULTS: Config = { oidc: null, scopeClaims: DEFAULT_SCOPE_CLAIMS, traceUrlTemplate: null };

/** The server's settings for the console. If they cannot be loaded, a pasted token still works. */
export const config: Promise<Config> = fetch(new URL("config.json", CONSOLE_URL), {
  signal: AbortSignal.timeout(10_000),
})
  .then((response) => (response.ok ? (response.json() as Promise<Config>) : DEFAULTS))
  .catch(() => DEFAULTS);
