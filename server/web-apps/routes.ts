import { randomBytes } from "node:crypto";
import { Code } from "@connectrpc/connect";
import { type HttpResponse } from "../http/exchange.ts";
import { type HttpCall } from "../http/http-routes.ts";
import { type DocumentedRoute } from "../openapi/routes.ts";
import { methodNotAllowed, toConnectError } from "../rpc/errors.ts";
import { type BuiltFiles } from "./files.ts";

/** One of the two browser applications that `npm run build:console` builds. */
export interface WebApp {
  /** It is served at /NAME/. */
  readonly name: "console" | "portal";
  /** Its HTML file. */
  readonly page: string;
  /** HTML to add to the page's head. */
  readonly head?: string;
  /** The content of config.json. */
  readonly config?: object;
  /** Where a path with several segments leads, relative to /NAME/. Undefined if it leads nowhere. */
  readonly redirect?: (path: string, query: URLSearchParams) => string | undefined;
  /** Other origins that it may contact. */
  readonly connectOrigins?: readonly string[];
  /** Other origins from which it may load images. */
  readonly imageOrigins?: readonly string[];
  /** The origins that may frame it. */
  readonly frameOrigins?: readonly string[];
}

const COMMON_HEADERS = { "x-content-type-options": "nosniff", "referrer-policy": "no-referrer" };

/** An application's pages, assets and configuration. Every link is relative, so any path prefix works. */
export function createWebAppRoutes(app: WebApp, files: BuiltFiles): readonly DocumentedRoute[] {
  const { name, head = "", connectOrigins = [], imageOrigins = [], frameOrigins = [] } = app;

  async function page(): Promise<HttpResponse> {
    const html = await files.page(app.page);
    if (html === undefined) throw notFound(`The ${name} has not been built. Run: npm run build:console`);
    const nonce = randomBytes(16).toString("base64");
    const policy = [
      "default-src 'none'",
      "script-src 'self'",
      // CodeMirror and Radix insert style elements.
      `style-src 'self' 'nonce-${nonce}'`,
      ["img-src 'self'", ...imageOrigins].join(" "),
      "font-src 'self'",
      ["connect-src 'self'", ...connectOrigins].join(" "),
      "base-uri 'self'",
      "form-action 'none'",
      `frame-ancestors ${frameOrigins.join(" ") || "'none'"}`,
    ];
    const body = html
      .replace("__CSP_NONCE__", nonce)
      .replace("<head>", () => `<head><base href="./">${head}`);
    return respond("text/html; charset=utf-8", body, { "content-security-policy": policy.join("; ") });
  }

  async function asset(file: string, { headers }: HttpCall): Promise<HttpResponse> {
    const found = await files.asset(file);
    if (found === undefined) throw notFound(`The ${name} has no such file. Reload the page.`);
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
    if (call.method !== "GET" && call.method !== "HEAD")
      throw methodNotAllowed(
        call.method,
        ["GET"],
        `It is the address of the ${name}. To call the API, remove /${name}/ and what follows it from Weir's URL.`,
      );
    const path = call.path.slice(`/${name}/`.length);
    if (path === "config.json" && app.config) return respond("application/json", JSON.stringify(app.config));
    if (path.startsWith("assets/")) return asset(path.slice("assets/".length), call);
    // An application's routes have one segment, so the page's relative base is the same for all of them.
    if (/^[a-z-]*$/.test(path)) return page();
    const target = app.redirect?.(path, call.query);
    if (target === undefined) throw notFound(`The ${name} has no such page.`);
    return {
      status: 302,
      headers: { location: "../".repeat(path.split("/").length - 1) + target },
      body: "",
    };
  }

  return [
    redirectTo(name, `/${name}`),
    { method: "GET", getsOtherMethods: true, path: `/${name}/*`, doc: "web page", handle: serve },
  ];
}

/** A route that redirects a top-level path to an application. */
export function redirectTo(name: WebApp["name"], path: string): DocumentedRoute {
  return {
    method: "GET",
    path,
    doc: "web page",
    handle: () => ({ status: 302, headers: { location: `${name}/` }, body: "" }),
  };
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
