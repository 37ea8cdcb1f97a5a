import { readdirSync, readFileSync } from "node:fs";
import { readlink } from "node:fs/promises";
import { parseEnv } from "node:util";
import { type Page } from "playwright-core";
import { afterAll, beforeAll, expect, test } from "vitest";

import { createWeirClient } from "../../sdk/index.ts";
import { button, expectText, goTo } from "../support/console/admin.ts";
import { useConsole } from "../support/console/fixture.ts";
import { INSTALL_MS } from "../support/install-limit.ts";
import { blocksOf } from "../support/markdown.ts";
import { shell } from "../support/programs/package.ts";
import { type Keycloak, startKeycloak } from "./keycloak/server.ts";

// Follows the manual's steps for Keycloak with the manual's own blocks. The admin API stands in for the clicks.

const PASSWORD = "only-for-this-test";
const SINGLE_SIGN_ON = "Continue with single sign-on";

let keycloak: Keycloak;
let userId: string;

beforeAll(async () => {
  keycloak = await startKeycloak();
  await keycloak.admin("POST", "", { realm: "acme", enabled: true });
}, INSTALL_MS);
afterAll(() => keycloak?.[Symbol.asyncDispose]());

const suite = useConsole(async () => ({
  // The fixture would wait for the workers with a token of its own, which this server does not accept.
  workers: false,
  env: {
    WEIR_JWT_SECRET: "",
    WEIR_JWT_LEEWAY: "0s",
    ...(parseEnv(block("resource_access")) as Record<string, string>),
  },
}));

beforeAll(async () => {
  await suite.weir.startWorker();
  const clients = block("weir-console", "json").replaceAll("https://weir.example.com", suite.weir.baseUrl);
  await keycloak.admin("POST", "/acme/partialImport", { ifResourceExists: "FAIL", ...JSON.parse(clients) });
  await keycloak.admin("POST", "/acme/users", {
    username: "olivia",
    firstName: "Olivia",
    lastName: "Núñez",
    email: "olivia@example.com",
    enabled: true,
    credentials: [{ type: "password", value: PASSWORD }],
  });
  userId = await idOf("users?username=olivia");
  await assignRoles(userId, ["events.read", "admin.read"]);
});

function block(has: string, language = "sh"): string {
  const { text } = blocksOf("docs/operating/authentication.md").find(
    (each) => each.language === language && each.text.includes(has),
  )!;
  return text.replaceAll("https://HOST/realms/REALM", `${keycloak.url}/realms/acme`);
}

async function idOf(search: string): Promise<string> {
  return (await keycloak.admin<{ id: string }[]>("GET", `/acme/${search}`))[0]!.id;
}

async function assignRoles(user: string, names: readonly string[]): Promise<void> {
  const client = await idOf("clients?clientId=weir");
  const roles = await keycloak.admin<{ name: string }[]>("GET", `/acme/clients/${client}/roles`);
  const chosen = roles.filter(({ name }) => names.includes(name));
  await keycloak.admin("POST", `/acme/users/${user}/role-mappings/clients/${client}`, chosen);
}

async function enterPassword(page: Page): Promise<void> {
  await page.locator("#username").fill("olivia");
  await page.locator("#password").fill(PASSWORD);
  await page.locator("#kc-login").click();
}

const account = (page: Page) => page.getByRole("button", { name: "Account and settings" });
const signInAgain = (page: Page) => page.getByRole("dialog", { name: "Sign in again" });
const tokenOf = (page: Page) => page.evaluate<string>(`sessionStorage.getItem("weir.token")`);

/** Signs in to a new session, whose access tokens last this many seconds. */
async function signIn(accessTokenLifespan = 300): Promise<Page> {
  await keycloak.admin("POST", `/acme/users/${userId}/logout`);
  await keycloak.admin("PUT", "/acme", { accessTokenLifespan });
  const page = await suite.open("events", { token: null, allowOrigin: keycloak.url });
  await button(page, SINGLE_SIGN_ON).click();
  await enterPassword(page);
  await account(page).waitFor();
  return page;
}

const issueLongTokens = () => keycloak.admin("PUT", "/acme", { accessTokenLifespan: 300 });

async function statusWith(token: string): Promise<number> {
  const response = await fetch(`${suite.weir.baseUrl}/weir.v1.SearchService/SearchEvents`, {
    method: "POST",
    headers: { authorization: `Bearer ${token}`, "content-type": "application/json" },
    body: "{}",
  });
  return response.status;
}

const untilExpired = (token: string) => expect.poll(() => statusWith(token), { interval: 500 }).toBe(401);

/** Leaves the console until its token has expired. The tab keeps its storage, as a reopened tab does. */
async function leaveUntilExpired(page: Page): Promise<void> {
  await page.goto(`${suite.weir.baseUrl}/console/config.json`);
  await untilExpired(await tokenOf(page));
  await issueLongTokens();
}

async function expectConsumersPage(page: Page): Promise<void> {
  await expectText(page, suite.weir.group);
  expect(await signInAgain(page).count()).toBe(0);
}

test("Keycloak listens only on loopback", async () => {
  const folder = `/proc/${keycloak.pid}`;
  const own = await Promise.all(
    // A file can be closed in the meantime.
    readdirSync(`${folder}/fd`).map((fd) => readlink(`${folder}/fd/${fd}`).catch(() => "")),
  );
  const listening = ["tcp", "tcp6"]
    .flatMap((table) => readFileSync(`${folder}/net/${table}`, "utf8").split("\n"))
    .map((line) => line.trim().split(/ +/))
    .filter((columns) => columns[3] === "0A" && own.includes(`socket:[${columns[9]}]`));
  expect(new Set(listening.map(([, address]) => address!.split(":")[0]))).toEqual(new Set(["0100007F"]));
});

test("a service's token allows what its roles allow, and a token without roles is rejected", async () => {
  await issueLongTokens();
  await keycloak.admin("POST", "/acme/clients", { clientId: "billing", serviceAccountsEnabled: true });
  const client = `/acme/clients/${await idOf("clients?clientId=billing")}`;
  const { value: secret } = await keycloak.admin<{ value: string }>("GET", `${client}/client-secret`);
  const token = async (): Promise<string> =>
    JSON.parse(await shell(".", block("client_credentials"), { CLIENT_SECRET: secret })).access_token;
  expect(await statusWith(await token())).toBe(401);

  const { id } = await keycloak.admin<{ id: string }>("GET", `${client}/service-account-user`);
  await assignRoles(id, ["events.write"]);
  const weir = createWeirClient({ baseUrl: suite.weir.baseUrl, token });
  const { name } = await weir.publish({ source: "/billing", type: "com.acme.invoice.created" });
  expect(await statusWith(await token())).toBe(403);

  await assignRoles(id, ["events.read"]);
  await expect.poll(() => weir.search.getEvent({ name })).toMatchObject({ event: { principal: id } });
});

test("the console shows the user's name, and signing out ends the session at Keycloak", async () => {
  const page = await signIn();
  expect(page.url()).toBe(`${suite.weir.baseUrl}/console/events`);
  expect.soft(await account(page).textContent()).toContain("Olivia Núñez");
  await goTo(page, "Consumers");
  await expectConsumersPage(page);
  const sessions = () => keycloak.admin("GET", `/acme/users/${userId}/sessions`);
  expect(await sessions()).toHaveLength(1);

  await account(page).click();
  await expectText(page, userId);
  await button(page, "Sign out").click();
  await button(page, SINGLE_SIGN_ON).waitFor();
  expect(await page.getByRole("alert").count()).toBe(0);
  expect(await sessions()).toEqual([]);
  await button(page, SINGLE_SIGN_ON).click();
  await page.locator("#password").waitFor();
});

test("an open tab renews its token before the token expires", async () => {
  // The console renews a minute before the expiry.
  const page = await signIn(63);
  const first = await tokenOf(page);
  await expect.poll(() => tokenOf(page)).not.toBe(first);
  expect([await statusWith(first), await statusWith(await tokenOf(page))]).toEqual([200, 200]);
});

test("a reopened tab renews its expired token before it calls Weir", async () => {
  const page = await signIn(3);
  await leaveUntilExpired(page);
  const rejected: string[] = [];
  page.on("response", (response) => response.status() === 401 && rejected.push(response.url()));
  await page.goto(`${suite.weir.baseUrl}/console/consumers`);
  await page.getByText(suite.weir.group).or(signInAgain(page)).first().waitFor();
  expect(rejected).toEqual([]);
  await expectConsumersPage(page);
});

test("a tab that could not reach Keycloak in time renews its token when Weir rejects it", async () => {
  const page = await signIn(3);
  // A page without polling, so that the next call to Weir comes after the outage.
  await goTo(page, "API reference");
  await page.route(`${keycloak.url}/**`, (route) => route.abort());
  await page.waitForEvent("requestfailed", (request) => request.url().startsWith(keycloak.url));
  await untilExpired(await tokenOf(page));
  await issueLongTokens();
  await page.unrouteAll();
  await goTo(page, "Consumers");
  await expectConsumersPage(page);
});

test("a reopened tab asks for the password if the session at Keycloak has ended", async () => {
  const page = await signIn(3);
  await leaveUntilExpired(page);
  await keycloak.admin("POST", `/acme/users/${userId}/logout`);
  await page.goto(`${suite.weir.baseUrl}/console/consumers`);
  const [popup] = await Promise.all([
    page.waitForEvent("popup"),
    button(signInAgain(page), SINGLE_SIGN_ON).click(),
  ]);
  await enterPassword(popup);
  await expectConsumersPage(page);
});

test("renewal does not replace a token that the user has supplied since", async () => {
  const other = await tokenOf(await signIn());
  const page = await signIn(3);
  await leaveUntilExpired(page);
  await page.goto(`${suite.weir.baseUrl}/console/consumers#token=${other}`);
  await expectConsumersPage(page);
  expect(await tokenOf(page)).toBe(other);
});
