import { DEFAULT_SCOPE_CLAIMS, type ScopeClaims } from "#core/scope-claims.ts";
import { APP_URL } from "./environment.ts";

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
export const config: Promise<Config> = fetch(new URL("config.json", APP_URL), {
  signal: AbortSignal.timeout(10_000),
})
  .then((response) => (response.ok ? (response.json() as Promise<Config>) : DEFAULTS))
  .catch(() => DEFAULTS);
