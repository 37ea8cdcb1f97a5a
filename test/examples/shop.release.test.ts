import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { type Browser } from "playwright-core";
import { Webhook } from "standardwebhooks";
import { afterAll, beforeAll, expect, test } from "vitest";

import { freePort } from "../../dev/process/ports.ts";
import { ALL_SCOPES, devSecret, signDevToken } from "../../dev/token.ts";
import { button, expectText } from "../support/console/admin.ts";
import { openPage, screenshot } from "../support/console/fixture.ts";
import { startReceiver } from "../support/deliveries/receiver.ts";
import { environment, type Launcher, startLauncher } from "../support/programs/launcher.ts";
import { createClients } from "../support/server/clients.ts";
import { HAS_CHROMIUM, launchChromium } from "../support/chromium.ts";
import { createServiceFolder } from "../support/local-services.ts";
import { RELAXED_LIMITS } from "../support/relaxed-limits.ts";

// Runs the command of `npm run shop` against `npm start`.

const root = join(import.meta.dirname, "../..");
const { scripts } = JSON.parse(readFileSync(join(root, "package.json"), "utf8")) as {
  scripts: { shop: string };
};
const { folder, remove } = createServiceFolder("weir-shop-");
const env = { ...environment(), WEIR_DEV_DATA_DIR: join(folder, "data"), PORT: "0" };

let launcher: Launcher;
let browser: Browser | undefined;
const port = await freePort();
beforeAll(async () => {
  launcher = startLauncher(env.WEIR_DEV_DATA_DIR, { ...RELAXED_LIMITS, WEIR_PORT: String(port) });
  await launcher.running;
}, 120_000);
afterAll(async () => {
  await browser?.close();
  launcher.kill("SIGTERM");
  await launcher.ended;
  remove();
});

function startShop() {
  const child = spawn("sh", ["-c", scripts.shop], { cwd: root, env, stdio: ["ignore", "pipe", "pipe"] });
  const closed = once(child, "close");
  let output = "";
  for (const stream of [child.stdout, child.stderr])
    stream.setEncoding("utf8").on("data", (chunk: string) => (output += chunk));
  const printed = async (pattern: RegExp): Promise<string> => {
    await expect.poll(() => output, { timeout: 30_000 }).toMatch(pattern);
    return pattern.exec(output)![1] ?? "";
  };
  return {
    /** Waits for output that matches, and returns the first group. */
    printed,
    async expectDelivered(id: string, contents: string): Promise<void> {
      await printed(new RegExp(`^webhook  order ${id}: ${contents}, signature verified$`, "m"));
      await printed(new RegExp(`^job      order ${id} shipped$`, "m"));
    },
    async post(path: string, body: unknown): Promise<Response> {
      const url = await printed(/^The shop is at (\S+)\. /m);
      const headers = { "content-type": "application/json" };
      return fetch(url + path, { method: "POST", headers, body: JSON.stringify(body) });
    },
    /** Presses Ctrl-C, and returns the exit code. */
    async interrupt(): Promise<unknown> {
      child.kill("SIGINT");
      return (await closed)[0];
    },
    [Symbol.dispose]: () => void child.kill("SIGKILL"),
  };
}

test.each(["first", "second"])(
  "at its %s start, each order becomes a verified webhook and a job",
  async () => {
    using shop = startShop();
    await shop.expectDelivered(
      await shop.printed(/^placed {3}order (\S+) as events\/%2Fshop:/m),
      "2 × teapot",
    );

    const response = await shop.post("/orders", { item: "kettle", quantity: 1 });
    expect(response.status).toBe(201);
    const { order } = (await response.json()) as { order: { id: string } };
    await shop.expectDelivered(order.id, "1 × kettle");

    expect((await shop.post("/orders", { item: "kettle", quantity: 0 })).status).toBe(400);
    expect((await shop.post("/webhook", { data: order })).status).toBe(401);
    expect(await shop.interrupt()).toBe(0);
  },
  90_000,
);

test.skipIf(!HAS_CHROMIUM)(
  "its customer adds an endpoint in the embedded portal, and gets an order as a verified webhook",
  async () => {
    using shop = startShop();
    await using receiver = await startReceiver();
    await shop.printed(/^job [^]*^job /m);
    // Under this name the shop is another site than Weir, so the portal is a third party.
    const origin = (await shop.printed(/^The shop is at (\S+)\. /m)).replace("127.0.0.1", "localhost");
    browser ??= await launchChromium();
    const page = await openPage(browser, origin, [origin, `http://127.0.0.1:${port}`]);
    // What a browser does to a frame if it blocks third-party cookies.
    await page.addInitScript(`for (const name of ["localStorage", "sessionStorage"])
      Object.defineProperty(window, name, { get() { throw new DOMException("Denied", "SecurityError"); } })`);
    await page.goto(`${origin}/elsewhere`);
    await page.goBack();
    const portal = page.frameLocator("iframe");

    await button(portal, "Add endpoint").click();
    await portal.getByLabel("Endpoint URL").fill(receiver.url);
    await portal.getByLabel("Name", { exact: true }).fill("Till");
    await button(portal, "Add endpoint").click();
    const secret = await portal.getByRole("group", { name: "Signing secret" }).textContent();
    await button(portal, "I have saved it").click();
    await expectText(portal, "No deliveries yet");

    await button(page, "Order a kettle").click();
    await portal.getByRole("table", { name: "Deliveries" }).getByText("Delivered").nth(1).waitFor();
    await screenshot(page, "portal-embedded");
    const { body, headers } = receiver.requests.find((each) => each.body.includes("order.placed"))!;
    expect(new Webhook(secret!).verify(body, headers as Record<string, string>)).toMatchObject({
      tenant: "tea-room",
      data: { item: "kettle" },
    });
    expect(await page.context().cookies()).toEqual([]);
  },
  120_000,
);

test.skipIf(!HAS_CHROMIUM)(
  "its customer watches one order live, and no other, until their tokens are revoked",
  async () => {
    using shop = startShop();
    await shop.printed(/^job /m);
    const claims = { scopes: ALL_SCOPES, subject: "test", ttlMs: 600_000 };
    const { subscriptions, tenants } = createClients(
      `http://127.0.0.1:${port}`,
      await signDevToken(devSecret(env.WEIR_DEV_DATA_DIR), claims),
    );
    const shipping = { name: "subscriptions/shop-shipping" };
    await subscriptions.pauseSubscription(shipping);
    const origin = await shop.printed(/^The shop is at (\S+)\. /m);
    browser ??= await launchChromium();
    const page = await openPage(browser, origin, [origin, `http://127.0.0.1:${port}`]);
    const steps = () => page.getByRole("listitem").allTextContents();

    await button(page, "Order a kettle").click();
    await page.getByRole("link", { name: "Watch your order" }).click();
    await expectText(page, "Placed: 1 × kettle");
    expect(await steps()).toEqual(["Placed: 1 × kettle"]);

    await shop.post("/orders", { item: "cup", quantity: 6 });
    await shop.printed(/6 × cup/);
    await subscriptions.resumeSubscription(shipping);
    await expectText(page, "Shipped");
    expect(await steps()).toEqual(["Placed: 1 × kettle", "Shipped"]);

    await tenants.deleteViewerTokens({});
    await expectText(page, "Updates have stopped.");
    await page.reload();
    await expectText(page, "Shipped");
    expect(await shop.interrupt()).toBe(0);
  },
  120_000,
);

test("without a running Weir, it says what to do", () => {
  const { status, stderr } = spawnSync("sh", ["-c", scripts.shop], {
    cwd: root,
    env: { ...env, WEIR_DEV_DATA_DIR: join(folder, "unused") },
    encoding: "utf8",
  });
  expect({ status, stderr }).toEqual({ status: 1, stderr: expect.stringContaining("Run `npm start`") });
});
