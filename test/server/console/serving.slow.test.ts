import { once } from "node:events";
import { get } from "node:http";
import { afterAll, beforeAll, describe, expect, it } from "vitest";

import { buildConsole } from "../../../dev/launcher/console.ts";
import { startWeir, type Weir } from "../../support/weir.ts";

const OIDC = { WEIR_CONSOLE_OIDC_ISSUER: "https://login.example/realm", WEIR_CONSOLE_OIDC_CLIENT_ID: "weir" };

const PORTAL = {
  WEIR_PORTAL_NAME: 'A&B "<$&>"',
  WEIR_PORTAL_LOGO_URL: "https://cdn.example/logo.svg",
  WEIR_PORTAL_FRAME_ORIGINS: "https://app.example, https://*.app.example:*",
};

let weir: Weir;
beforeAll(async () => {
  await buildConsole();
  weir = await startWeir({ env: { ...OIDC, ...PORTAL } });
}, 180_000);
afterAll(() => weir[Symbol.asyncDispose]());

const open = (path: string) => fetch(`${weir.baseUrl}${path}`, { redirect: "manual" });

describe("without a token, the server", () => {
  it.each(["/", "/console"])("redirects %s to the console with a relative link", async (path) => {
    const { status, headers } = await open(path);
    expect([status, headers.get("location")]).toEqual([302, "console/"]);
  });

  it.each([
    ["subscriptions/billing", "subscriptions", { name: "subscriptions/billing" }],
    [
      "subscriptions/billing/?tab=settings&name=x",
      "subscriptions",
      { name: "subscriptions/billing", tab: "settings" },
    ],
    ["subscriptions/billing/deliveries/7", "subscriptions", { name: "subscriptions/billing/deliveries/7" }],
    ["subscriptions/", "subscriptions", {}],
    ["tenants/a&b=c+d%2F%23", "tenants", { name: "tenants/a&b=c+d%2F%23" }],
    ["tenants/acme/subscriptions/orders", "subscriptions", { name: "tenants/acme/subscriptions/orders" }],
    ["events/%2Fshop:1", "event", { name: "events/%2Fshop:1" }],
    ["event-types/shop/order:geprüft", "event-types", { name: "eventTypes/shop%2Forder%3Agepr%C3%BCft" }],
    ["dead-letters/g:t:0:1", "dead-letters", { name: "deadLetters/g:t:0:1" }],
    ["sources//other.example/", "sources", { name: "sources//other.example" }],
  ])("redirects /console/%s to its page, under any prefix", async (path, page, params) => {
    const { status, headers } = await open(`/console/${path}`);
    const target = new URL(headers.get("location")!, `https://weir.example/tools/console/${path}`);
    expect([status, target.origin + target.pathname, Object.fromEntries(target.searchParams)]).toEqual([
      302,
      `https://weir.example/tools/console/${page}`,
      params,
    ]);
  });

  it("serves the page with a strict policy and a new nonce each time", async () => {
    const [first, second] = [await open("/console/events?filter=x"), await open("/console/")];
    const policy = first.headers.get("content-security-policy")!;
    expect(policy).toContain("default-src 'none'; script-src 'self';");
    expect(policy).toContain("connect-src 'self' https://login.example;");
    expect(await first.text()).toContain(`content="${/'nonce-([^']+)'/.exec(policy)![1]}"`);
    expect(second.headers.get("content-security-policy")).not.toBe(policy);
  });

  it("lets only the listed origins frame the portal, and none the console", async () => {
    const policyOf = async (path: string) => (await open(path)).headers.get("content-security-policy");
    expect(await policyOf("/portal/events")).toMatch(
      /; frame-ancestors https:\/\/app\.example https:\/\/\*\.app\.example:\*$/,
    );
    expect(await policyOf("/console/")).toMatch(/; frame-ancestors 'none'$/);
  });

  it("gives the portal the operator's name as text, and lets it load only the logo from elsewhere", async () => {
    const response = await open("/portal/");
    expect(await response.text()).toContain('content="A&#38;B &#34;&#60;$&#38;&#62;&#34;"');
    expect(response.headers.get("content-security-policy")).toContain(
      "img-src 'self' https://cdn.example; font-src 'self'; connect-src 'self';",
    );
    expect((await open("/portal/config.json")).status).toBe(404);
  });

  it("serves hashed assets compressed, to be cached for good", async () => {
    const script = /src="\.\/(assets\/[^"]+\.js)"/.exec(await (await open("/console/")).text())![1];
    expect(Object.fromEntries((await open(`/console/${script}`)).headers)).toMatchObject({
      "content-type": "text/javascript; charset=utf-8",
      "content-encoding": "gzip",
      "cache-control": expect.stringContaining("immutable"),
    });
  });

  it("serves the sign-in configuration", async () => {
    expect(await (await open("/console/config.json")).json()).toMatchObject({
      oidc: {
        issuer: "https://login.example/realm",
        clientId: "weir",
        scope: expect.stringMatching(/^openid events\.read /),
      },
    });
  });

  it.each([
    "assets/missing.js",
    "assets/../../src/shell/logo.svg",
    "assets/..%2Findex.html",
    "a/b",
    "/other.example/",
    "constructor/x",
  ])("has nothing at /console/%s", async (path) => {
    // Not fetch, which would normalise the path.
    const { hostname, port } = new URL(weir.baseUrl);
    const [response] = await once(
      get({ hostname, port, path: `/console/${path}`, agent: false }),
      "response",
    );
    expect(response.resume().statusCode).toBe(404);
  });
});

it("asks the provider only for openid if Weir's scopes are roles, as in Keycloak", async () => {
  const env = { ...OIDC, WEIR_JWT_SCOPE_CLAIMS: "resource_access.weir.roles" };
  await using keycloak = await startWeir({ env, until: "listening" });
  const config: unknown = await (await fetch(`${keycloak.baseUrl}/console/config.json`)).json();
  expect(config).toMatchObject({ oidc: { scope: "openid" } });
});

it("WEIR_CONSOLE=false turns the console off", async () => {
  await using off = await startWeir({ env: { WEIR_CONSOLE: "false" }, until: "listening" });
  for (const path of ["/", "/console/", "/console/config.json"])
    expect((await fetch(`${off.baseUrl}${path}`)).status).toBe(404);
});
