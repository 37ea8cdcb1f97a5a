import { once } from "node:events";
import { createServer, request as forward } from "node:http";
import { type AddressInfo } from "node:net";
import { gzipSync } from "node:zlib";

import { afterAll, describe, expect, onTestFinished, test } from "vitest";

import { expectText, goTo, review } from "../support/console/admin.ts";
import { type Provider, startProvider } from "./shell-provider.ts";
import {
  type ConsoleSuite,
  expectAccessible,
  HOSTILE_HTML,
  screenshot,
  useConsole,
} from "../support/console/fixture.ts";

let provider: Provider | undefined;
const suite: ConsoleSuite = useConsole(async () => {
  provider = await startProvider(() => suite.weir.token({ sub: "olivia" }));
  return {
    workers: false,
    env: { WEIR_CONSOLE_OIDC_ISSUER: provider.issuer, WEIR_CONSOLE_OIDC_CLIENT_ID: "console" },
  };
});
afterAll(() => provider?.[Symbol.asyncDispose]());

test("a link signs in, leaves no token in the address bar, and lasts until signing out", async () => {
  const page = await suite.open("events?filter=x1");
  const account = page.getByRole("button", { name: "Account and settings: alice" });
  await account.waitFor();
  expect(page.url()).toBe(`${suite.weir.baseUrl}/console/events?filter=x1`);
  await page.reload();
  await account.click();
  await page.getByRole("button", { name: "UTC", exact: true }).click();
  await screenshot(page, "account");
  await page.getByRole("button", { name: "Dark" }).click();
  await page.getByRole("button", { name: "Sign out" }).click();
  await page.getByRole("heading", { name: "Sign in to Weir" }).waitFor();
  expect(await page.locator("html").getAttribute("data-theme")).toBe("dark");
});

test("a pasted token signs in, and what its scopes do not allow is disabled with the reason", async () => {
  const page = await suite.open("events", { token: null });
  await page.getByLabel("Access token").fill("not a token");
  await screenshot(page, "sign-in");
  await page.keyboard.press("Enter");
  await page.getByRole("alert").getByText("This is not a valid token.").waitFor();
  await expectAccessible(page);
  await page.getByLabel("Access token").fill(await suite.weir.token({ scope: "events.read" }));
  await page.keyboard.press("Enter");

  await page.getByRole("button", { name: "Send a test event", disabled: true }).first().hover();
  expect(await page.getByRole("tooltip").textContent()).toBe(
    "Your token does not have the events.write scope.",
  );
  await page.getByRole("link", { name: "Consumers" }).click();
  await page.getByText("Your token does not have the admin.read scope.").waitFor();
  await page.keyboard.press("?");
  await page.getByRole("dialog", { name: "Help" }).waitFor();
  await screenshot(page, "help");
  await page.keyboard.press("Escape");
  await page.getByRole("dialog").waitFor({ state: "detached" });
});

test.each([
  ["offered", { refreshTokens: 0, sessions: 0, warnings: 0 }],
  ["absent", { refreshTokens: 1, sessions: 1, warnings: 0 }],
  ["failing", { refreshTokens: 1, sessions: 0, warnings: 1 }],
] as const)(
  "single sign-on returns to the page that was asked for, and signing out where the provider's sign-out is %s leaves %j",
  async (signOut, left) => {
    const { issuer, refreshTokens, sessions } = Object.assign(provider!, { signOut });
    refreshTokens.clear();
    sessions.clear();
    const page = await suite.open("events?filter=x1", { token: null, allowOrigin: issuer });
    await page.getByRole("button", { name: "Continue with single sign-on" }).click();
    await page.getByRole("button", { name: "Account and settings: olivia" }).click();
    expect(page.url()).toBe(`${suite.weir.baseUrl}/console/events?filter=x1`);
    await page.getByRole("button", { name: "Sign out" }).click();
    await page.getByRole("button", { name: "Continue with single sign-on" }).waitFor();
    await screenshot(page, `signed-out-${signOut}`);
    const warnings = await page.getByText("your identity provider did not confirm it").count();
    expect({ refreshTokens: refreshTokens.size, sessions: sessions.size, warnings }).toEqual(left);
    expect(await page.evaluate("Object.keys(sessionStorage)")).toEqual([]);
  },
);

test("an expired token asks to sign in again and loses nothing that was typed", async () => {
  const page = await suite.open("events", { allowOrigin: provider!.issuer });
  await page.getByText("Send your first event").waitFor();
  await page.getByRole("textbox", { name: "Filter" }).fill("subject = unfinished");
  await page.getByRole("button", { name: "Send a test event" }).first().click();
  await page.getByLabel("Subject").fill("half written");

  await page.evaluate(`location.hash = "token=${await suite.weir.token({ lifetime: "-1h" })}"`);
  const dialog = page.getByRole("dialog", { name: "Sign in again" });
  await dialog.waitFor();
  await screenshot(page, "expired");
  await dialog.getByRole("button", { name: "Continue with single sign-on" }).click();
  await dialog.waitFor({ state: "detached" });
  expect(await page.getByLabel("Subject").inputValue()).toBe("half written");
  await page.getByRole("button", { name: "Cancel" }).click();
  expect(await page.getByRole("search").textContent()).toContain("subject = unfinished");
});

test("the console works behind a proxy with a path prefix", async () => {
  const outsidePrefix: string[] = [];
  const proxy = createServer((request, response) => {
    const { url = "", method, headers } = request;
    if (!url.startsWith("/tools/weir/")) outsidePrefix.push(url);
    const upstream = forward(
      suite.weir.baseUrl,
      { path: url.replace("/tools/weir", ""), method, headers },
      (answer) => {
        answer.pipe(response.writeHead(answer.statusCode ?? 502, answer.headers));
      },
    );
    request.pipe(upstream.on("error", () => response.destroy()));
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => proxy.close().closeAllConnections());
  const origin = `http://127.0.0.1:${String((proxy.address() as AddressInfo).port)}`;

  const page = await suite.visit(`${origin}/tools/weir/#token=${await suite.weir.token()}`, origin);
  await page.getByRole("link", { name: "Events", exact: true }).click();
  await page.reload();
  await page.getByText(`curl ${origin}/tools/weir/v1/events`).waitFor();
  expect(page.url()).toBe(`${origin}/tools/weir/console/events`);
  await page.goto(`${origin}/tools/weir/console/subscriptions/billing`);
  await page.getByRole("heading", { name: "billing" }).waitFor();
  expect(outsidePrefix).toEqual([]);
});

test.each(["", "events"])(
  "the first load of /console/%s has at most 300 KB of gzipped script",
  async (path) => {
    const page = await suite.open(path);
    await page.getByRole("heading", { level: 1 }).waitFor();
    const urls = await page.evaluate<string[]>(
      "performance.getEntriesByType('resource').map(({ name }) => name)",
    );
    let total = 0;
    for (const url of new Set(urls.filter((each) => each.endsWith(".js"))))
      total += gzipSync(await (await fetch(url)).bytes()).length;
    expect(total).toBeGreaterThan(0);
    expect(total).toBeLessThanOrEqual(300_000);
  },
);

describe("the API reference", () => {
  test("shows any user a method's command, and its fields to any depth", async () => {
    const page = await suite.open("", { scope: "events.write" });
    await goTo(page, "API reference");
    await expectText(page, `export WEIR_URL=${suite.weir.baseUrl}`);
    await review(page, "api-reference");

    await page.getByLabel("Find a method").fill("createsubscription");
    await page.keyboard.press("Enter");
    const command = page.getByRole("group", { name: "Create subscription with curl" });
    expect(await command.innerText()).toContain(
      'curl "$WEIR_URL/weir.v1.SubscriptionService/CreateSubscription"',
    );
    await page
      .getByRole("button", { name: /^subscription Subscription/ })
      .first()
      .click();
    await page.getByRole("button", { name: /^webhook Webhook/ }).click();
    await expectText(page, "The maximum number of requests in flight across all workers");
    await review(page, "api-reference-method");
  });

  test("shows a description as text", async () => {
    const page = await suite.open("", { scope: "events.write" });
    await page.route("**/openapi.json", async (route) => {
      const document = (await (await route.fetch()).json()) as { info: object };
      await route.fulfill({ json: { ...document, info: { ...document.info, description: HOSTILE_HTML } } });
    });
    await goTo(page, "API reference");
    await expectText(page, HOSTILE_HTML);
  });
});
