import { type Page } from "playwright-core";
import { expect, test } from "vitest";

import { postEvent } from "../support/server/post-event.ts";
import { createApiKey, WITHOUT_JWT } from "../support/keys.ts";
import { button, expectText, rows } from "../support/console/admin.ts";
import { expectAccessible, HOSTILE_HTML, screenshot, useConsole } from "../support/console/fixture.ts";

const WEIR_ADMIN_KEY = "an-admin-key-that-has-no-prefix-0123456789";
const suite = useConsole({ workers: false, env: { ...WITHOUT_JWT, WEIR_ADMIN_KEY } });

test("a key signs in, creates a key with some of its own scopes, and deletes it", async () => {
  const token = await createApiKey(suite.weir, { id: "admin", scopes: ["keys.write", "events.write"] });
  const page = await suite.open("keys", { token });
  await button(page, "New key").click();
  const scopes = page.getByRole("group", { name: "Scopes" }).locator(".checkbox");
  await expect.poll(() => scopes.allInnerTexts()).toEqual(["events.write", "keys.read", "keys.write"]);
  await page.getByLabel("ID", { exact: true }).fill("billing");
  await page.getByLabel("Description").fill(HOSTILE_HTML);
  const irreversible = page.getByRole("listitem").filter({ hasText: "Irreversible" });
  expect(await irreversible.allInnerTexts()).toEqual([
    expect.stringMatching(/^keys\.write\s+Create API keys/),
  ]);
  const checked = () => scopes.filter({ has: page.locator(":checked") }).allInnerTexts();
  expect(await page.getByRole("group", { name: "Presets" }).getByRole("button").allInnerTexts()).toEqual([
    "Publisher",
    "Read-only",
  ]);
  await button(page, "Read-only").click();
  await page.getByLabel("keys.write").check();
  expect(await checked()).toEqual(["keys.read", "keys.write"]);
  await button(page, "Publisher").click();
  expect(await checked()).toEqual(["events.write"]);
  await page.getByLabel("Publishes as").fill("/keys /*/billing");
  await expectText(page, "is not a scope");
  await page.getByLabel("Publishes as").fill("/keys /billing/*");
  expect(await checked()).toEqual([]);
  await page.getByLabel("events.write").check();
  await expectText(page, "would lift this limit");
  expect(await button(page, "Create key").isDisabled()).toBe(true);
  await page.getByLabel("events.write").uncheck();
  await page.getByLabel("Valid for").selectOption("30 days");
  await expectAccessible(page);
  await screenshot(page, "key-new");
  await button(page, "Create key").click();
  const secret = (await page.getByText(/^weir_ak_/).textContent())!;
  await button(page, "I have saved it").click();
  expect((await postEvent(suite.weir, secret)).status).toBe(200);
  expect((await postEvent(suite.weir, secret, "/shop")).status).toBe(403);

  const row = rows(page, "Keys").filter({ hasText: "billing" });
  await row.getByText(HOSTILE_HTML).waitFor();
  const marked = rows(page, "Keys").filter({ hasText: "Publishes as any source" });
  expect(await marked.allInnerTexts()).toEqual([expect.stringMatching(/^admin/)]);
  await screenshot(page, "keys");
  await row.getByRole("button", { name: "Delete key" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Delete key" }).click();
  // An open dialog hides the table's rows too, so they would seem to be gone before the key is.
  await page.getByRole("dialog").waitFor({ state: "detached" });
  await row.waitFor({ state: "detached" });
  expect((await postEvent(suite.weir, secret)).status).toBe(401);
});

test("a sign-in reaches other tabs only if it is to be remembered, and until signing out", async () => {
  const token = await createApiKey(suite.weir, { id: "olivia", scopes: ["events.read"] });
  const page = await suite.open("events", { token: null });
  const account = (tab: Page) => tab.getByRole("button", { name: "Account and settings: apiKeys/olivia" });
  const signInPage = (tab: Page) => tab.getByRole("heading", { name: "Sign in to Weir" });
  const newTab = async (): Promise<Page> => {
    const tab = await page.context().newPage();
    await tab.goto(page.url());
    return tab;
  };
  const signIn = async (tab: Page, text: string): Promise<void> => {
    await tab.getByLabel("Access token").fill(text);
    await button(tab, "Sign in").click();
  };
  await expectText(page, "weir keys create admin --local");
  await signIn(page, "weir_ak_wrong");
  await expectText(page, "The API key is unknown");
  await signIn(page, token);
  await account(page).waitFor();

  const second = await newTab();
  await second.getByLabel("Remember on this device").check();
  await signIn(second, token);
  await account(second).waitFor();

  const third = await newTab();
  await account(third).click();
  await expectText(third, "Token expiry: never");
  await button(third, "Sign out").click();
  await signInPage(third).waitFor();
  await signInPage(await newTab()).waitFor();
});

test("the key in WEIR_ADMIN_KEY signs in with every scope, and is warned of a new key that only looks narrow", async () => {
  const page = await suite.open("keys", { token: WEIR_ADMIN_KEY });
  await button(page, "New key").click();
  const scopes = page.getByRole("group", { name: "Scopes" }).locator(".checkbox");
  await expect.poll(() => scopes.allInnerTexts()).toContain("events.erase");

  await page.getByLabel("ID", { exact: true }).fill("wide");
  await page.getByLabel("Publishes as").fill("/*");
  await expectText(page, 'every source that begins with "/"');
  await page.getByLabel("Reads", { exact: true }).fill("order.*");
  await page.getByLabel("admin.read").check();
  await expectText(page, "admin.read lifts the limit of events.read:order.*");
  await screenshot(page, "key-wide");
  await button(page, "Create key").click();
  await button(page, "I have saved it").click();
  await rows(page, "Keys").getByText("Wider than it looks").waitFor();
});
