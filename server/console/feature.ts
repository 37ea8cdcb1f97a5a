import { isIPv6 } from "node:net";
import { DEFAULT_SCOPE_CLAIMS, type ScopeClaims } from "#core/scope-claims.ts";
import { type ServerContext } from "../context.ts";
import { type FeatureParts } from "../feature.ts";
import { openBuiltFiles } from "../web-apps/files.ts";
import { createWebAppRoutes, redirectTo, type WebApp } from "../web-apps/routes.ts";
import { addressOfResource } from "./addresses.ts";

/** Serves the web console and its sign-in configuration, unless WEIR_CONSOLE or WEIR_TENANTS_ONLY turns it off. */
export function consoleFeature({ config: { console: settings, jwt, tenants } }: ServerContext): FeatureParts {
  if (!settings.enabled || tenants.tenantsOnly) return {};
  const scopeClaims = jwt?.scopeClaims ?? DEFAULT_SCOPE_CLAIMS;
  const { oidcIssuer: issuer, oidcClientId: clientId, oidcAudience: audience = null } = settings;
  const scope = settings.oidcScope ?? defaultScope(scopeClaims);
  const app: WebApp = {
    name: "console",
    page: "index.html",
    redirect: addressOfResource,
    config: {
      oidc: issuer === undefined ? null : { issuer, clientId, scope, audience },
      scopeClaims,
      traceUrlTemplate: settings.traceUrl ?? null,
    },
    connectOrigins: issuer === undefined ? [] : [new URL(issuer).origin, ...(settings.oidcOrigins ?? [])],
  };
  return { httpRoutes: [redirectTo("console", "/"), ...createWebAppRoutes(app, openBuiltFiles())] };
}

/** The address at which a browser on the server's own machine reaches the console. */
export function consoleUrlOf({ process: { host }, http }: ServerContext["config"], port: number): string {
  const reachable = host === "0.0.0.0" || host === "::" ? "localhost" : host;
  return `${http.tls ? "https" : "http"}://${isIPv6(reachable) ? `[${reachable}]` : reachable}:${port}/console/`;
}

/** If Weir's scopes are roles in another claim, the provider does not know them as scopes, and rejects a request for them. */
function defaultScope({ names }: ScopeClaims): string {
  return names.some((name) => DEFAULT_SCOPE_CLAIMS.names.includes(name))
    ? "openid events.read events.write admin.read admin.write subscriptions.read subscriptions.write"
    : "openid";
}
