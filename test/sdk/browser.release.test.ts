import { once } from "node:events";
import { globSync, mkdtempDisposableSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { createServer, type Server } from "node:http";
import { type AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { type Browser, type Page } from "playwright-core";
import { build } from "vite";
import { afterAll, beforeAll, expect, test, type TestContext } from "vitest";

import { createWeirClient } from "../../sdk/index.ts";
import { blocksOf, ROOT } from "../support/markdown.ts";
import { HAS_CHROMIUM, launchChromium } from "../support/chromium.ts";
import { startWeir, type Weir } from "../support/weir.ts";
import type * as page from "./page.ts";

let browser: Browser | undefined;
let site: Server;
/** What the site serves, by path. */
let files: Map<string, string>;
let port: number;
let weir: Weir;
beforeAll(async () => {
  files = await bundle();
  site = createServer(({ url = "" }, response) => {
    response.setHeader("content-type", url.endsWith(".js") ? "text/javascript" : "text/html");
    response.end(
      files.get(url) ??
        '<script type="module">window.page = await import("/page.js")</script><title>A page</title>',
    );
  }).listen(0, "127.0.0.1");
  await once(site, "listening");
  ({ port } = site.address() as AddressInfo);
  [browser, weir] = await Promise.all([
    HAS_CHROMIUM ? launchChromium() : undefined,
    startWeir({ workers: true, env: { WEIR_CORS_ORIGINS: `http://127.0.0.1:${String(port)}` } }),
  ]);
}, 120_000);
afterAll(async () => {
  await browser?.close();
  site.close();
  await weir[Symbol.asyncDispose]();
});

/** Bundles the page's code for the browser, and returns each chunk by its path. */
async function bundle(): Promise<Map<string, string>> {
  const built = await build({
    configFile: false,
    logLevel: "silent",
    build: {
      write: false,
      modulePreload: false,
      rolldownOptions: {
        input: join(import.meta.dirname, "page.ts"),
        preserveEntrySignatures: "strict",
        output: { entryFileNames: "page.js" },
      },
    },
  });
  if (!("output" in built)) throw new Error("one build was expected");
  return new Map(
    built.output.flatMap((file) =>
      file.type === "chunk" ? [[`/${file.fileName}`, file.code] as const] : [],
    ),
  );
}

/** Calls a function from page.ts in a new tab. `host` determines the origin, and `meanwhile` runs concurrently. */
async function call<Name extends keyof typeof page>(
  name: Name,
  host: string,
  skip: TestContext["skip"],
  { more = [], meanwhile }: { more?: unknown[]; meanwhile?: (tab: Page) => Promise<void> } = {},
): Promise<Awaited<ReturnType<(typeof page)[Name]>>> {
  if (browser === undefined) {
    const note = "There is no Chromium for this platform: set WEIR_TEST_CHROMIUM to the path of one.";
    process.stderr.write(`SKIPPED: ${note}\n`);
    skip(note);
    throw new Error("not reached");
  }
  await using context = await browser.newContext();
  const tab = await context.newPage();
  await tab.goto(`http://${host}:${String(port)}/`);
  await tab.waitForFunction("window.page !== undefined");
  const token = await weir.token({ scope: "events.write events.read" });
  const args = JSON.stringify([weir.baseUrl, token, ...more]);
  const result = tab.evaluate<Awaited<ReturnType<(typeof page)[Name]>>>(`window.page.${name}(...${args})`);
  const [value] = await Promise.all([result, meanwhile?.(tab)]);
  return value;
}

test("a cross-origin page publishes, searches and reads back", async ({ skip }) => {
  expect(await call("publishAndFind", "127.0.0.1", skip)).toEqual({
    acknowledged: 1_000,
    refused: ["refused TIME_OUT_OF_WINDOW"],
    found: [0x00, 0xff, 0xc3, 0x28],
    isListed: true,
  });
}, 60_000);

/** Bundles the block of the manual that contains `has`, and serves it as /dist/index.html. */
async function serveExample(path: string, has: string): Promise<void> {
  using root = mkdtempDisposableSync(join(tmpdir(), "weir-page-"));
  const { text } = blocksOf(path).find((block) => block.text.includes(has))!;
  const script = text.replace("http://127.0.0.1:8080", weir.baseUrl);
  writeFileSync(join(root.path, "index.html"), `<script type="module">${script}</script>`);
  symlinkSync(join(ROOT, "node_modules"), join(root.path, "node_modules"));
  const alias = { "@weir/sdk/gen": join(ROOT, "sdk/gen"), "@weir/sdk": join(ROOT, "sdk/index.ts") };
  await build({ root: root.path, base: "/dist/", configFile: false, logLevel: "silent", resolve: { alias } });
  for (const file of globSync("dist/**/*.{html,js}", { cwd: root.path }))
    files.set(`/${file}`, readFileSync(join(root.path, file), "utf8"));
}

test.skipIf(!HAS_CHROMIUM)("the README's page shows past and new events", { timeout: 60_000 }, async () => {
  await serveExample("README.md", "weir.tail");
  files.set("/token", await weir.token({ scope: "events.read" }));

  const client = createWeirClient({ baseUrl: weir.baseUrl, token: await weir.token() });
  const order = { source: "/shop", type: "com.acme.order.placed" };
  await client.publish({ ...order, data: { id: "A-17", total: 120 } });
  await using tab = await browser!.newPage();
  await tab.goto(`http://127.0.0.1:${String(port)}/dist/index.html`);
  await expect.poll(() => tab.innerText("body")).toBe("Order A-17.");
  await client.publish({ ...order, data: { id: "A-18", total: 80 } });
  await expect.poll(() => tab.innerText("body")).toBe("Order A-17. Order A-18.");
});

test.skipIf(!HAS_CHROMIUM)("the browser guide shows only a user's orders", { timeout: 60_000 }, async () => {
  const token = await weir.token({ scope: "events.write events.read viewers.write" });
  const client = createWeirClient({ baseUrl: weir.baseUrl, token });
  const order = { source: "/shop", type: "com.acme.order.placed", subject: "order-17" };
  await client.publish({ ...order, extensions: { user: "u-2" }, data: { amount: 80 } });
  await client.publish({ ...order, extensions: { user: "u-7" }, data: { amount: 120 } });
  const viewer = await client.tenants.createViewerToken({ types: [order.type], filter: 'ext.user = "u-7"' });
  files.set("/viewer-token", viewer.secret);

  await using tab = await browser!.newPage();
  for (const [has, shown] of [
    ["weir.tail", "order-17: 120."],
    ["searchEvents", "com.acme.order.placed."],
  ] as const) {
    await serveExample("docs/guides/browser.md", has);
    await tab.goto(`http://127.0.0.1:${String(port)}/dist/index.html`);
    await expect.poll(() => tab.innerText("body")).toBe(shown);
  }

  await serveExample("docs/guides/browser.md", "weir.stats");
  await tab.goto(`http://127.0.0.1:${String(port)}/dist/index.html`);
  await expect.poll(() => tab.innerText("body")).toMatch(/^\d\d:\d\d: 120$/);
  await client.publish({
    ...order,
    time: new Date(Date.now() - 600_000),
    extensions: { user: "u-7" },
    data: { amount: 0.5 },
  });
  await expect
    .poll(() => tab.innerText("body"), { timeout: 20_000 })
    .toMatch(/^\d\d:\d\d: 0\.5\s+\d\d:\d\d: 120$/);
});

test("a page from an origin that Weir does not allow gets UNREACHABLE", async ({ skip }) => {
  expect(await call("publishOne", "localhost", skip)).toBe("unknown UNREACHABLE");
}, 60_000);

test("a page follows 10,000 events across a server kill without gaps or duplicates", async ({ skip }) => {
  const COUNT = 10_000;
  const kill = async (tab: Page): Promise<void> => {
    await tab.waitForFunction(`window.seen > ${String(COUNT / 4)}`, undefined, {
      timeout: 60_000,
    });
    await weir.restartServer();
  };
  const followed = await call("publishAndFollow", "127.0.0.1", skip, { more: [COUNT], meanwhile: kill });
  expect(followed).toMatchObject({ acknowledged: COUNT, seen: COUNT, twice: 0, outOfOrder: 0 });
  expect(followed.lost).toBeGreaterThan(0);
}, 120_000);
