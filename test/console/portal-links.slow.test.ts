import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer, type ServerResponse } from "node:http";
import { type AddressInfo } from "node:net";
import { type Browser, type Frame, type Page } from "playwright-core";
import { afterAll, beforeAll, describe, expect, it } from "vitest";

import { HAS_CHROMIUM, launchChromium } from "../support/chromium.ts";
import { button, expectText } from "../support/console/admin.ts";
import { openPage, screenshot } from "../support/console/fixture.ts";
import { sql } from "../support/server/poison.ts";
import { usePortal } from "./portal.ts";

const NO_ACCOUNT = "This page needs a link from your account";

/** The ways in which an operator's page embeds a link. */
const MARKUP = {
  "no name": (link: string) => `<iframe src="${link}"></iframe>`,
  "a fixed name": (link: string) => `<iframe name="portal" src="${link}"></iframe>`,
  "a unique name": (link: string) => `<iframe name="${randomUUID()}" src="${link}"></iframe>`,
  // As the guide does, and React in the browser.
  "a script": (link: string) => `<body><script>
    document.body.append(Object.assign(document.createElement("iframe"), { src: "${link}" }))</script>`,
};

const GUIDE = readFileSync(new URL("../../docs/guides/tenants.md", import.meta.url), "utf8");
/** The page of the guide's example. */
const GUIDE_PAGE = /`(<body>[^`]*)`/.exec(GUIDE)![1]!;

/** Who is signed in to the operator's site. Each customer gets a frame. */
let customers: readonly string[] = [];

/** The operator's site. Its page /settings counts the portal's messages, and with `renews` answers them by reloading. */
async function serveSite(url: string, response: ServerResponse): Promise<void> {
  const { pathname, searchParams } = new URL(url, "http://site");
  const headers = {
    "content-type": "text/html",
    "cache-control": searchParams.has("cached") ? "private, max-age=600" : "no-store",
  };
  if (pathname === "/portal-link") return void response.end(await linkFor(customers.at(-1)!));
  if (pathname === "/guide") return void response.writeHead(200, headers).end(GUIDE_PAGE);
  if (pathname !== "/settings") return void response.writeHead(200, headers).end("Another page");
  const embed = MARKUP[searchParams.get("markup") as keyof typeof MARKUP];
  const links = await Promise.all(customers.map((customer) => linkFor(customer)));
  response.writeHead(200, headers).end(`<script>
    var messages = 0;
    onpageshow = ({ persisted }) => (window.wasFrozen = persisted);
    onmessage = ({ data }) => {
      window.lastMessage = data.type;
      if (data.type !== "weir.portal.expired") return;
      messages += 1;
      if (${searchParams.has("renews")}) location.reload();
    };
  </script><style>iframe { width: 100%; height: 600px }</style>${links.map(embed).join("")}`);
}

const site = createServer(({ url = "" }, response) => void serveSite(url, response));
await once(site.listen(0, "127.0.0.1"), "listening");
const { port } = site.address() as AddressInfo;
/** Weir is at 127.0.0.1, so under the name localhost the portal is a third party. */
const SAME_SITE = `http://127.0.0.1:${port}`;
const OTHER_SITE = `http://localhost:${port}`;

const { SITE, suite, operator, addEndpoint } = await usePortal({
  WEIR_PORTAL_FRAME_ORIGINS: `${SAME_SITE},${OTHER_SITE}`,
});

let browser: Browser;
let cachingBrowser: Browser;
beforeAll(async () => {
  if (!HAS_CHROMIUM) return;
  browser = await launchChromium();
  cachingBrowser = await launchChromium({
    ignoreDefaultArgs: ["--disable-back-forward-cache"],
    args: ["--enable-features=BackForwardCache", "--enable-bfcache"],
  });
  for (const customer of ["ann", "bob", "cat"]) await addEndpoint(customer, `Of-${customer}`, `${SITE}/hook`);
});
afterAll(async () => {
  await browser?.close();
  await cachingBrowser?.close();
  await site[Symbol.asyncDispose]();
});

async function linkFor(customer: string, path = ""): Promise<string> {
  const { portalUrl } = await operator().tenants.createTenantToken({ parent: `tenants/${customer}` });
  return portalUrl.replace("/#", `/${path}#`);
}

/** What a browser does to a third party's frame if it blocks third-party cookies. The headless Chromium lacks that setting. */
const BLOCK_STORAGE = `if (location.ancestorOrigins[0] === "${OTHER_SITE}")
  for (const name of ["localStorage", "sessionStorage"])
    Object.defineProperty(window, name, { get() { throw new DOMException("Denied", "SecurityError"); } })`;

async function open(url: string, within = browser): Promise<Page> {
  const page = await openPage(within, "about:blank", [suite.weir.baseUrl, SITE, SAME_SITE, OTHER_SITE]);
  await page.addInitScript(BLOCK_STORAGE);
  await page.goto(url);
  return page;
}

const settings = (markup: keyof typeof MARKUP, options = "", origin = SAME_SITE): string =>
  `${origin}/settings?markup=${markup}&${options}`;

/** Whose endpoint a portal lists, or NO_ACCOUNT. Undefined while it loads. */
async function accountOf(portal: Frame): Promise<string | undefined> {
  const text = await portal.evaluate<string>("document.body.innerText").catch(() => "");
  return text.includes(NO_ACCOUNT) ? NO_ACCOUNT : /Of-(\w+)/.exec(text)?.[1];
}

const expectAccounts = (page: Page) =>
  expect.poll(() => Promise.all(page.mainFrame().childFrames().map(accountOf)));
const expectMessages = (page: Page) => expect.poll(() => page.evaluate("messages"));
const frameOf = (page: Page): Frame => page.mainFrame().childFrames()[0]!;

/** Counts the messages once all that the frame has posted have arrived. They arrive in order. */
async function finalMessages(page: Page): Promise<number> {
  await frameOf(page).evaluate(`parent.postMessage({ type: "last" }, "*")`);
  await page.waitForFunction(`window.lastMessage === "last"`);
  return page.evaluate("messages");
}

/** Runs a script that starts a navigation, which may end the document before the script's result has arrived. */
async function navigateBy(target: Page | Frame, script: string): Promise<void> {
  try {
    await target.evaluate(script);
  } catch (error) {
    if (!String(error).includes("Execution context was destroyed")) throw error;
  }
}

const setSource = (page: Page, link: string) =>
  page.evaluate(`document.querySelector("iframe").src = ${JSON.stringify(link)}`);

async function openAsAnn(url: string, within = browser): Promise<Page> {
  customers = ["ann"];
  const page = await open(url, within);
  await expectAccounts(page).toEqual(["ann"]);
  return page;
}

async function switchToBobAndGoBack(page: Page): Promise<void> {
  await page.goto(new URL("/switch", page.url()).href);
  customers = ["bob"];
  await navigateBy(page, "history.back()");
  await expect.poll(() => page.url()).toContain("/settings");
}

const STORAGES = [
  { storage: "allowed", origin: SAME_SITE },
  { storage: "blocked", origin: OTHER_SITE },
];

describe.each(STORAGES)("with storage $storage, after a switch of accounts", ({ storage, origin }) => {
  it.each(["no name", "a fixed name"] as const)(
    "Back shows no account in a frame with %s, and asks for a link",
    async (markup) => {
      const page = await openAsAnn(settings(markup, "", origin));
      const access = `try { sessionStorage; "allowed" } catch { "blocked" }`;
      expect(await frameOf(page).evaluate(access)).toBe(storage);
      await switchToBobAndGoBack(page);
      await expectAccounts(page).toEqual([NO_ACCOUNT]);
      await expectMessages(page).toBe(1);
      await page.reload();
      await expectAccounts(page).toEqual(["bob"]);
    },
  );

  it.each(["a unique name", "a script"] as const)(
    "Back, Forward and a reload show the current account in a frame with %s",
    async (markup) => {
      const page = await openAsAnn(settings(markup, "", origin));
      await switchToBobAndGoBack(page);
      await expectAccounts(page).toEqual(["bob"]);
      await page.goto(`${page.url()}&again`);
      await expectAccounts(page).toEqual(["bob"]);
      await page.goBack();
      await expectAccounts(page).toEqual(["bob"]);
      customers = ["cat"];
      await page.goForward();
      await expectAccounts(page).toEqual(["cat"]);
      customers = ["ann"];
      await page.reload();
      await expectAccounts(page).toEqual(["ann"]);
    },
  );
});

describe("a frame", () => {
  it("keeps its account through its own Back and Forward, and the token in no storage or history", async () => {
    const page = await openAsAnn(settings("a unique name"));
    const frame = frameOf(page);
    await frame.getByRole("link", { name: "Deliveries" }).click();
    await navigateBy(page, "history.back()");
    await expectAccounts(page).toEqual(["ann"]);
    await navigateBy(page, "history.forward()");
    await frame.getByText("No deliveries yet").waitFor();
    const kept = `JSON.stringify([sessionStorage, localStorage, name, history.state, navigation.entries().map(({ url }) => url)])`;
    expect(await frame.evaluate(kept)).not.toContain("weir_tt_");
    expect(await finalMessages(page)).toBe(0);
  });

  it.each(["no name", "a unique name"] as const)(
    "with %s never takes the account of the frame beside it",
    async (markup) => {
      customers = ["ann", "bob"];
      const page = await open(settings(markup));
      await expectAccounts(page).toEqual(["ann", "bob"]);
      await navigateBy(frameOf(page), "location.reload()");
      await expectAccounts(page).toEqual([NO_ACCOUNT, "bob"]);
      await expectMessages(page).toBe(1);
      await page.goto(`${SAME_SITE}/switch`);
      customers = ["bob", "ann"];
      await page.goBack();
      await expectAccounts(page).toEqual(markup === "no name" ? [NO_ACCOUNT, NO_ACCOUNT] : ["bob", "ann"]);
    },
  );

  it.each([
    { markup: "no name", options: "renews" },
    { markup: "a unique name", options: "renews&cached" },
  ] as const)(
    "with $markup gets the current account from a page that answers its message",
    async ({ markup, options }) => {
      const page = await openAsAnn(settings(markup, options));
      await switchToBobAndGoBack(page);
      await expectAccounts(page).toEqual(["bob"]);
    },
  );

  it("refuses a link that stayed in the history because the portal had not started", async () => {
    customers = ["ann"];
    const page = await open(`${SAME_SITE}/start`);
    await page.route("**/assets/*.js", (route) => route.abort());
    await page.goto(settings("no name"));
    expect(frameOf(page).url()).toContain("#token=");
    await page.unrouteAll();
    await switchToBobAndGoBack(page);
    await expectAccounts(page).toEqual([NO_ACCOUNT]);
    await expectMessages(page).toBe(1);
    expect(frameOf(page).url()).not.toContain("#token=");
  });

  it("does not ask for a link if it was embedded without one, because the page would reload for ever", async () => {
    const page = await openAsAnn(settings("no name"));
    await setSource(page, `${suite.weir.baseUrl}/portal/deliveries`);
    await expectAccounts(page).toEqual([NO_ACCOUNT]);
    expect(await finalMessages(page)).toBe(0);
  });

  it("asks only once if reloads bring no link, because the page would reload for ever", async () => {
    const page = await openAsAnn(settings("no name"));
    const frame = frameOf(page);
    for (let reloads = 0; reloads < 2; reloads += 1) {
      await Promise.all([page.waitForEvent("framenavigated"), navigateBy(frame, "location.reload()")]);
      await expectAccounts(page).toEqual([NO_ACCOUNT]);
    }
    expect(await finalMessages(page)).toBe(1);
  });

  it("gives up its account in the back/forward cache", async () => {
    const page = await openAsAnn(settings("a unique name", "cached"), cachingBrowser);
    await switchToBobAndGoBack(page);
    await expect.poll(() => page.evaluate("window.wasFrozen")).toBe(true);
    await expectMessages(page).toBe(1);
    // Playwright loses the frames of a page that was in that cache.
    const devTools = await page.context().newCDPSession(page);
    const shown = JSON.stringify(await devTools.send("DOM.getDocument", { depth: -1, pierce: true }));
    expect(shown).toContain(NO_ACCOUNT);
    expect(shown).not.toContain("Of-ann");
  });
});

describe.each(STORAGES)("with storage $storage, a page that changes src", ({ origin }) => {
  it.each(["", "edit"])("replaces the account although a form is half filled (path %j)", async (path) => {
    const page = await openAsAnn(settings("no name", "", origin));
    // The user would choose to stay.
    page.removeAllListeners("dialog");
    page.on("dialog", (dialog) => void dialog.dismiss());
    const frame = page.frameLocator("iframe");
    await button(frame, "Add endpoint").click();
    await frame.getByLabel("Endpoint URL").fill("https://ann.example/hook");
    await setSource(page, await linkFor("bob", path));
    await expect
      .poll(() =>
        frameOf(page)
          .evaluate(`document.querySelector("[value*='ann.example']") === null`)
          .catch(() => false),
      )
      .toBe(true);
    await frame.getByRole("link", { name: "Endpoints" }).first().click();
    await expectAccounts(page).toEqual(["bob"]);
  });

  it("never gets the previous account from Back", async () => {
    const page = await openAsAnn(settings("a unique name", "", origin));
    await setSource(page, await linkFor("bob"));
    await expectAccounts(page).toEqual(["bob"]);
    await setSource(page, await linkFor("cat", "?other"));
    await expectAccounts(page).toEqual(["cat"]);
    await navigateBy(page, "history.back()");
    await expectAccounts(page).toEqual([NO_ACCOUNT]);
    await expectMessages(page).toBe(1);
  });

  it("never gets a link from Back that it replaced before the portal had opened it", async () => {
    const page = await openAsAnn(settings("no name", "", origin));
    // The portal's page does not arrive until both links have.
    const bothGiven = Promise.withResolvers<void>();
    await page.route("**/portal/", (route) => bothGiven.promise.then(() => route.continue()));
    const length = await page.evaluate<number>("history.length");
    const [bob, cat] = await Promise.all([linkFor("bob"), linkFor("cat")]);
    await setSource(page, bob);
    await expect.poll(() => page.evaluate("history.length")).toBe(length + 1);
    await setSource(page, cat);
    bothGiven.resolve();
    await expectAccounts(page).toEqual(["cat"]);
    await frameOf(page).evaluate(`onpopstate = () => (window.wentBack = true); history.back()`);
    await frameOf(page).waitForFunction("window.wentBack");
    await expectAccounts(page).toEqual(["cat"]);
    expect(frameOf(page).url()).not.toContain("#token=");
  });
});

describe("a link that ends", () => {
  /** Opens the form for a new endpoint, in a page that notes the portal's messages, with a link of the given lifetime. */
  async function fillForm(tenant: string, seconds = 3_600n) {
    const parent = `tenants/${tenant}`;
    const { portalUrl } = await operator().tenants.createTenantToken({ parent, ttl: { seconds } });
    customers = [];
    const page = await open(settings("no name"));
    await page.evaluate(
      `document.documentElement.append(Object.assign(document.createElement("iframe"), { src: "${portalUrl}" }))`,
    );
    const frame = page.frameLocator("iframe");
    await button(frame, "Add endpoint").click();
    await frame.getByLabel("Endpoint URL").fill(`${SITE}/typed`);
    return { page, frame };
  }

  async function expire(tenant: string): Promise<void> {
    await sql(
      suite.weir,
      `update admin.tenant_token set expires_at = now() - interval '1 min' where tenant = '${tenant}'`,
    );
    // A change of the tenant makes the server read its tokens again.
    await operator().tenants.updateTenant({ tenant: { name: `tenants/${tenant}`, displayName: "Expired" } });
  }

  it("warns of that while a form is half filled, and leaves the form there until the user continues", async () => {
    const { page, frame } = await fillForm("typist", 290n);
    await expectText(frame, "Save your changes before then");
    await expire("typist");
    await button(frame, "Add endpoint").click();
    await expectText(frame, "nothing more can be saved");
    await screenshot(page, "portal-expired-form");
    expect(await frame.getByLabel("Endpoint URL").inputValue()).toBe(`${SITE}/typed`);
    expect(await finalMessages(page)).toBe(0);
    await button(frame, "Continue").click();
    await expectMessages(page).toBe(1);
    await expect.poll(() => frame.getByLabel("Endpoint URL").count()).toBe(0);
  });

  it("leaves a new secret there until the user has saved it", async () => {
    const { page, frame } = await fillForm("reader");
    expect(await frame.getByText("This link expires").count()).toBe(0);
    await button(frame, "Add endpoint").click();
    await button(frame, "I have saved it").click();
    await button(frame, "More actions").click();
    await frame.getByRole("menuitem", { name: "Rotate signing key…" }).click();
    await frame.getByLabel("Type rotate to confirm").fill("rotate");
    await button(frame, "Rotate key").click();
    await button(frame, "I have saved it").waitFor();
    await expire("reader");
    await expectText(frame.getByRole("dialog"), "nothing more can be saved");
    await expectText(frame.getByRole("dialog"), "whsec_");
    expect(await finalMessages(page)).toBe(0);
    await button(frame, "I have saved it").click();
    await expectMessages(page).toBe(1);
  });

  it("warns of that in the dialog of a new secret, which Back in a frame leaves open", async () => {
    const { page, frame } = await fillForm("hurried", 290n);
    await button(frame, "Add endpoint").click();
    await expectText(frame.getByRole("dialog"), "This link expires at");
    await screenshot(page, "portal-secret-expiring");
    await navigateBy(page, "history.back()");
    await frame.getByLabel("Endpoint URL").waitFor({ state: "detached" });
    await expectText(frame.getByRole("dialog"), "whsec_");
    await button(frame, "I have saved it").click();
    await frame.getByRole("table", { name: "Endpoints" }).waitFor();
  });

  it("is renewed by the guide's example, which leaves a second portal on the page alone", async () => {
    customers = ["ann"];
    const page = await open(`${SAME_SITE}/guide`);
    await expectAccounts(page).toEqual(["ann"]);
    customers = ["idle"];
    await page.evaluate(`embedPortal(document.body.appendChild(document.createElement("div")))`);
    const busy = page.frameLocator("iframe >> nth=0");
    await expectText(page.frameLocator("iframe >> nth=1"), "No endpoints yet");
    await button(busy, "Add endpoint").click();
    await busy.getByLabel("Endpoint URL").fill(`${SITE}/typed`);

    customers = ["bob"];
    await expire("idle");
    await expectText(page.frameLocator("iframe >> nth=1"), "Of-bob");
    expect(await busy.getByLabel("Endpoint URL").inputValue()).toBe(`${SITE}/typed`);
    expect(await page.locator("iframe").count()).toBe(2);
  });

  it("promises nothing about the endpoints of a tenant that was deleted", async () => {
    await addEndpoint("deleted", "Gone", `${SITE}/hook`);
    const page = await open(await linkFor("deleted"));
    await expectText(page, "Gone");
    await operator().tenants.deleteTenant({ name: "tenants/deleted", dryRun: false });
    await expectText(page, "Open the webhook settings");
    expect(await page.getByRole("main").textContent()).not.toMatch(/expired|does not affect/);
  });

  it("leaves nothing there if it was revoked", async () => {
    const { page, frame } = await fillForm("revoked");
    await operator().tenants.deleteTenantTokens({ parent: "tenants/revoked" });
    await button(frame, "Add endpoint").click();
    await expectMessages(page).toBe(1);
    await expect.poll(() => frame.getByLabel("Endpoint URL").count()).toBe(0);
  });
});

describe("a tab of its own", () => {
  const expectAccount = (page: Page) => expect.poll(() => accountOf(page.mainFrame()));

  it("keeps its latest link through a reload, Back and Forward, and a copy of the tab keeps its own", async () => {
    const page = await open(await linkFor("ann"), cachingBrowser);
    await expectAccount(page).toBe("ann");
    await page.reload();
    await expectAccount(page).toBe("ann");
    // Like a duplicated tab, this one starts with a copy of the session storage.
    const opened = page.context().waitForEvent("page");
    await page.evaluate("void open(location.href)");
    const copy = await opened;
    await expectAccount(copy).toBe("ann");

    await page.goto(await linkFor("bob", "?other"));
    await expectAccount(page).toBe("bob");
    await navigateBy(page, "history.back()");
    await expect.poll(() => page.url()).not.toContain("?other");
    await expectAccount(page).toBe("bob");
    await navigateBy(page, "history.forward()");
    await expect.poll(() => page.url()).toContain("?other");
    await expectAccount(page).toBe("bob");
    await copy.reload();
    await expectAccount(copy).toBe("ann");
  });

  it("asks before Back leaves a new secret", async () => {
    const page = await open(await linkFor("careful"));
    await button(page, "Add endpoint").click();
    await page.getByLabel("Endpoint URL").fill(`${SITE}/hook`);
    await button(page, "Add endpoint").click();
    await page.getByRole("group", { name: "Signing secret" }).click();
    await navigateBy(page, "history.back()");
    await expectText(page, "It cannot be shown again");
    await screenshot(page, "portal-secret-back");
    await button(page, "Stay").click();
    await expectText(page.getByRole("dialog"), "whsec_");
    await button(page, "I have saved it").click();
    await button(page, "Send example").waitFor();
    expect(await page.getByRole("dialog").count()).toBe(0);
  });

  it("forgets its link once a frame in the tab has got another", async () => {
    const page = await open(await linkFor("ann"));
    await expectAccount(page).toBe("ann");
    customers = ["bob"];
    await page.goto(settings("no name"));
    await expectAccounts(page).toEqual(["bob"]);
    await page.goBack();
    await expectAccount(page).toBe(NO_ACCOUNT);
  });
});
