import { randomBytes } from "node:crypto";
import { Code } from "@connectrpc/connect";
import { DEFAULT_SCOPE_CLAIMS, type ScopeClaims } from "#core/scope-claims.ts";
import { type ConsoleConfig } from "#runtime/settings/console.ts";
import { type HttpResponse } from "../http/exchange.ts";
import { type HttpCall, type HttpRoute } from "../http/http-routes.ts";
import { toConnectError } from "../rpc/errors.ts";
import { type ConsoleFiles } from "./files.ts";

const COMMON_HEADERS = { "x-content-type-options": "nosniff", "referrer-policy": "no-referrer" };

/** The console's pages, assets and sign-in configuration. Every link is relative, so any path prefix works. */
export function createConsoleRoutes(
  config: ConsoleConfig,
  scopeClaims: ScopeClaims,
  files: ConsoleFiles,
): readonly HttpRoute[] {
  const { oidcIssuer: issuer, oidcClientId: clientId, oidcAudience: audience } = config;
  const scope = config.oidcScope ?? defaultScope(scopeClaims);
  const signIn = JSON.stringify({
    oidc: issuer === undefined ? null : { issuer, clientId, scope, audience: audience ?? null },
    scopeClaims,
    traceUrlTemplate: config.traceUrl ?? null,
  });
  const providerOrigins = issuer === undefined ? [] : [new URL(issuer).origin, ...(config.oidcOrigins ?? [])];

  async function page(): Promise<HttpResponse> {
    const html = await files.page();
    if (html === undefined) throw notFound("The console has not been built. Run: npm run build:console");
    const nonce = randomBytes(16).toString("base64");
    const policy = [
      "default-src 'none'",
      "script-src 'self'",
      // CodeMirror and Radix insert style elements.
      `style-src 'self' 'nonce-${nonce}'`,
      "img-src 'self'",
      "font-src 'self'",
      ["connect-src 'self'", ...providerOrigins].join(" "),
      "base-uri 'self'",
      "form-action 'none'",
      "frame-ancestors 'none'",
    ];
    const body = html.replace("<head>", '<head><base href="./">').replace("__CSP_NONCE__", nonce);
    return respond("text/html; charset=utf-8", body, { "content-security-policy": policy.join("; ") });
  }

  async function asset(name: string, { headers }: HttpCall): Promise<HttpResponse> {
    const found = await files.asset(name);
    if (found === undefined) throw notFound("The console has no such file. Reload the page.");
    const acceptsGzip = headers.some(
      ([header, value]) => header === "accept-encoding" && /\bgzip\b(?!\s*;\s*q=0(?!\.0*[1-9]))/.test(value),
    );
    const gzipped = acceptsGzip ? found.gzipped : undefined;
    return respond(found.contentType, gzipped ?? found.bytes, {
      "cache-control": "public, max-age=31536000, immutable",
      vary: "accept-encoding",
      ...(gzipped && { "content-encoding": "gzip" }),
    });
  }

  function serve(call: HttpCall): Promise<HttpResponse> | HttpResponse {
    const name = call.path.slice("/console/".length);
    if (name === "config.json") return respond("application/json", signIn);
    if (name.startsWith("assets/")) return asset(name.slice("assets/".length), call);
    // The console's routes have one segment, so the page's relative base is the same for all of them.
    if (/^[a-z-]*$/.test(name)) return page();
    throw notFound("The console has no such page.");
  }

  const redirect = (): HttpResponse => ({ status: 302, headers: { location: "console/" }, body: "" });
  return [
    { method: "GET", path: "/", handle: redirect },
    { method: "GET", path: "/console", handle: redirect },
    { method: "GET", path: "/console/*", handle: serve },
  ];
}

/** If Weir's scopes are roles in another claim, the provider does not know them as scopes, and rejects a request for them. */
function defaultScope({ names }: ScopeClaims): string {
  return names.some((name) => DEFAULT_SCOPE_CLAIMS.names.includes(name))
    ? "openid events.read events.write admin.read admin.write subscriptions.read subscriptions.write"
    : "openid";
}

function respond(
  contentType: string,
  body: HttpResponse["body"],
  headers: HttpResponse["headers"] = {},
): HttpResponse {
  return {
    status: 200,
    headers: { ...COMMON_HEADERS, "content-type": contentType, "cache-control": "no-store", ...headers },
    body,
  };
}

function notFound(message: string): Error {
  return toConnectError({ code: Code.NotFound, reason: "NOT_FOUND", message });
}
