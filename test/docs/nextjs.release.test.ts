import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { type AddressInfo } from "node:net";
import { dirname, join } from "node:path";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";

import { type Child, startChild, untilReady } from "../../dev/process/child.ts";
import { freePort } from "../../dev/process/ports.ts";
import { SubscriptionState } from "../../sdk/deliveries.ts";
import { createWeirClient, DeliveryState, type WeirClient } from "../../sdk/index.ts";
import { HAS_CHROMIUM, launchChromium } from "../support/chromium.ts";
import { expectText } from "../support/console/admin.ts";
import { openPage } from "../support/console/fixture.ts";
import { WEBHOOK_SETTINGS } from "../support/deliveries/webhook.ts";
import { INSTALL_MS } from "../support/install-limit.ts";
import { blocksOf, ROOT } from "../support/markdown.ts";
import { run } from "../support/programs/find.ts";
import { shell } from "../support/programs/package.ts";
import { installPackedSdk } from "../support/sdk/installed.ts";
import { startWeir, type Weir } from "../support/weir.ts";

// Puts the guide's files into a new project from create-next-app, with the packed SDK, and builds and runs it.

const BLOCKS = blocksOf("docs/guides/nextjs.md");
const PACKAGES = [
  "next@16.5.3",
  "create-next-app@16.4.3",
  "react@19.3.1",
  "react-dom@19.3.1",
  "tsx@4.23.18",
  "typescript@5.9.3",
  "@types/node@20.19.43",
  "@types/react@19.3.5",
  "@types/react-dom@19.3.0",
];
const NEXT = "../node_modules/next/dist/bin/next";

/** The files that the guide leaves to the reader. Sending a receipt lasts until the standard input ends, whatever its signal says. */
const APPLICATION = {
  "lib/session.ts": `import { cookies } from "next/headers";
export const currentUserId = async () => (await cookies()).get("user")?.value;`,
  "lib/orders.ts": `import { text } from "node:stream/consumers";
let sending: Promise<string> | undefined;
export async function markShipped(order: string) { console.log("Shipped", order); }
export async function sendReceipt(order: string, signal?: AbortSignal) {
  signal?.addEventListener("abort", () => console.log("Aborted", order));
  process.once("SIGTERM", () => console.log("Stopping"));
  console.log("Sending", order);
  await (sending ??= text(process.stdin));
  console.log("Sent", order);
}`,
};

/** What a user writes who has not read the guide. Only a project without Cache Components allows these routes. */
const CACHED_ROUTES = {
  "next.config.ts": "export default { typescript: { ignoreBuildErrors: true } };",
  "app/prerendered/page.tsx": `import { weir } from "@/lib/weir";
export default async function Page() {
  const { secret } = await weir.tenants.createViewerToken({ types: ["com.acme.order.*"], filter: 'source = "/shop"' });
  return <output>{secret}</output>;
}`,
  "app/api/pause/route.ts": `import { weir } from "@/lib/weir";
export const fetchCache = "default-cache";
export async function POST() {
  const { subscription } = await weir.subscriptions.pauseSubscription({ name: "subscriptions/receipts" });
  return Response.json(subscription!.state);
}`,
  // The SDK has two private ways past the cache, and either one would hide that the other no longer works.
  "lib/next-fetch.ts": readFileSync(join(ROOT, "sdk/rpc/next-fetch.ts"), "utf8"),
  "app/api/bypass/route.ts": `import { unwrapNextFetch, withoutNextCache } from "@/lib/next-fetch";
export const fetchCache = "default-cache";
export async function POST(request: Request) {
  const url = await request.text();
  const calls = { plain: () => fetch(url), unwrapped: () => unwrapNextFetch(fetch)(url, {}), internal: () => fetch(url, withoutNextCache({})) };
  return new Response(await (await calls[request.headers.get("way")]()).text());
}`,
};

const stack = new AsyncDisposableStack();
let folder: string;
let site: string;
let weir: Weir;
let client: WeirClient;
let env: Record<string, string>;

beforeAll(async () => {
  const project = stack.use(await installPackedSdk(PACKAGES));
  folder = join(project.folder, "shop");
  env = {
    PATH: `${dirname(process.execPath)}:${process.env["PATH"]}`,
    NEXT_TELEMETRY_DISABLED: "1",
    XDG_CONFIG_HOME: join(project.folder, "config"),
  };
  const options = "--yes --empty --cache-components --no-tailwind --skip-install --disable-git";
  await shell(project.folder, `node node_modules/create-next-app/dist/index.js shop ${options}`, env);
  for (const { language, text } of BLOCKS)
    if (language.startsWith("ts")) write({ [/^\/\/ (\S+)/.exec(text)![1]!]: text });

  site = `http://127.0.0.1:${await freePort()}`;
  weir = stack.use(await startWeir({ workers: true, env: { ...WEBHOOK_SETTINGS, WEIR_CORS_ORIGINS: site } }));
  client = createWeirClient({ baseUrl: weir.baseUrl, token: () => weir.token() });
  const commands = block("keys create").replace("http://127.0.0.1:3000", site);
  const printed = await shell(ROOT, `set -e; weir() { node cli/weir.mjs "$@"; }\n${commands}`, {
    ...env,
    WEIR_URL: weir.baseUrl,
    WEIR_TOKEN: await weir.token(),
  });
  const settings = block("WEBHOOK_SECRET=")
    .replaceAll("http://127.0.0.1:8080", weir.baseUrl)
    .replace("weir_ak_…", /weir_ak_\w+/.exec(printed)![0])
    .replace("whsec_…", /whsec_\S+/.exec(printed)![0]);
  write({ ...APPLICATION, ".env.local": settings });
}, INSTALL_MS);
afterAll(() => stack.disposeAsync());

function block(has: string): string {
  return BLOCKS.find(({ text }) => text.includes(has))!.text;
}

function write(files: Readonly<Record<string, string>>): void {
  for (const [name, text] of Object.entries(files)) {
    mkdirSync(dirname(join(folder, name)), { recursive: true });
    writeFileSync(join(folder, name), text);
  }
}

function build(variables: Readonly<Record<string, string>>): Promise<string> {
  return run([process.execPath, join(folder, NEXT)], ["build", folder], { ...env, ...variables });
}

async function startNext(variables: Readonly<Record<string, string>> = {}): Promise<Child> {
  const child = await startChild({
    name: "Next.js",
    command: process.execPath,
    args: [NEXT, "start", "--hostname", "127.0.0.1", "--port", new URL(site).port],
    cwd: folder,
    env: { ...env, ...variables },
    logFile: join(folder, "next.log"),
    graceMs: 0,
  });
  const isReady = (): Promise<boolean> =>
    fetch(site).then(
      ({ ok }) => ok,
      () => false,
    );
  return untilReady(child, isReady, { timeoutMs: 60_000 });
}

async function placeOrder(user: string, orderId: string): Promise<void> {
  const response = await fetch(`${site}/api/orders`, {
    method: "POST",
    headers: { cookie: `user=${user}` },
    body: JSON.stringify({ orderId, amount: 120 }),
  });
  expect(response.status).toBe(202);
}

const eventsOf = (subject: string) => Array.fromAsync(client.list({ filter: `subject = "${subject}"` }));

describe("the guide's shop, built with placeholders and the default tsconfig.json", () => {
  let buildOutput: string;
  let next: Child;
  beforeAll(async () => {
    buildOutput = await build({ WEIR_URL: site, WEIR_TOKEN: "placeholder" });
    next = await startNext();
  }, INSTALL_MS);
  afterAll(() => next?.stop());

  test("the build checks the types", () => {
    expect(buildOutput).toContain("Finished TypeScript in");
  });

  test("a server component reads the user's events for each request", async () => {
    const history = async (user: string): Promise<string> =>
      (await fetch(`${site}/history`, { headers: { cookie: `user=${user}` } })).text();
    expect(await history("ann")).not.toContain("com.acme.order.placed");
    await placeOrder("ann", "order-1");
    await expect.poll(() => history("ann")).toContain("com.acme.order.placed");
    expect(await history("bob")).not.toContain("com.acme.order.placed");
  });

  test.skipIf(!HAS_CHROMIUM)(
    "the page shows the user's own orders live, and a repeated order once",
    async () => {
      const browser = stack.use(await launchChromium());
      const page = await openPage(browser, `${site}/orders`, [site, weir.baseUrl]);
      await expectText(page, "Updates have stopped.");
      await placeOrder("cy", "order-2");
      await page.context().addCookies([{ name: "user", value: "cy", url: site }]);
      await page.reload();
      await expectText(page, "order-2");
      await placeOrder("cy", "order-2");
      await placeOrder("dee", "order-3");
      await expect.poll(() => eventsOf("order-3")).toHaveLength(1);
      await placeOrder("cy", "order-4");
      await expectText(page, "order-4");
      expect(await page.getByRole("paragraph").allTextContents()).toEqual([
        "order-2: com.acme.order.placed",
        "order-4: com.acme.order.placed",
      ]);
    },
  );

  test("the webhook accepts Weir's request, and rejects an unsigned one", async () => {
    await client.publish({ source: "/warehouse", type: "com.acme.order.shipped", subject: "order-5" });
    await expect
      .poll(() => client.deliveries.listDeliveries({ parent: "subscriptions/shipments" }))
      .toMatchObject({ deliveries: [{ state: DeliveryState.DELIVERED, attemptCount: 1 }] });
    expect(readFileSync(next.logFile, "utf8")).toContain("Shipped order-5");
    expect((await fetch(`${site}/api/webhook`, { method: "POST", body: "{}" })).status).toBe(401);
  });

  /** Starts the consumer, and sends it SIGTERM while it handles this order. */
  async function stopDuring(order: string) {
    const consumer = spawn("sh", ["-c", `exec ${block("--import tsx")}`], { cwd: folder, env });
    onTestFinished(() => void consumer.kill("SIGKILL"));
    const closed = once(consumer, "close");
    let output = "";
    for (const stream of [consumer.stdout, consumer.stderr])
      stream.setEncoding("utf8").on("data", (text: string) => (output += text));
    await placeOrder("eve", order);
    await expect.poll(() => output).toContain(`Sending ${order}`);
    consumer.kill("SIGTERM");
    await expect.poll(() => output).toContain("Stopping");
    return { consumer, closed, output: () => output };
  }

  test("on SIGTERM, the consumer finishes its handler and uses no further attempt", async () => {
    const { consumer, closed, output } = await stopDuring("order-6");
    consumer.stdin.end();
    expect(await closed).toEqual([0, null]);
    expect(output()).toContain("Sent order-6");
    const event = (await eventsOf("order-6"))[0]!.name;
    const { deliveries } = await client.deliveries.listDeliveries({
      parent: "subscriptions/receipts",
      event,
    });
    expect(deliveries).toMatchObject([{ state: DeliveryState.DELIVERED, attemptCount: 1 }]);
  });

  test("a handler that outlasts the timeout gets the signal, and the consumer exits", async () => {
    const { closed, output } = await stopDuring("order-7");
    expect(await closed).toEqual([0, null]);
    expect(output()).toContain("Aborted order-7");
  });
});

describe("routes that Next.js would answer from its fetch cache", () => {
  let admin: Record<string, string>;
  beforeAll(async () => {
    admin = { WEIR_TOKEN: await weir.token() };
    write(CACHED_ROUTES);
    await build(admin);
  }, INSTALL_MS);

  test("a repeated pause reaches Weir", async () => {
    const next = await startNext(admin);
    onTestFinished(() => next.stop());
    const name = "subscriptions/receipts";
    for (let round = 0; round < 3; round += 1) {
      expect(await (await fetch(`${site}/api/pause`, { method: "POST" })).json()).toBe(
        SubscriptionState.PAUSED,
      );
      const { subscription } = await client.subscriptions.getSubscription({ name });
      expect(subscription!.state).toBe(SubscriptionState.PAUSED);
      await client.subscriptions.resumeSubscription({ name });
    }
  });

  test("each of the SDK's two ways past the cache works by itself", async () => {
    const next = await startNext(admin);
    onTestFinished(() => next.stop());
    let count = 0;
    await using counter = createServer((_, response) => response.end(String((count += 1))));
    await once(counter.listen(0, "127.0.0.1"), "listening");
    const body = `http://127.0.0.1:${(counter.address() as AddressInfo).port}`;
    const answers: string[] = [];
    for (const way of ["plain", "plain", "unwrapped", "unwrapped", "internal", "internal"])
      answers.push(
        await (await fetch(`${site}/api/bypass`, { method: "POST", headers: { way }, body })).text(),
      );
    expect(answers).toEqual(["1", "1", "2", "3", "4", "5"]);
  });

  test("a second build gets a new viewer token", { timeout: INSTALL_MS }, async () => {
    const prerenderedToken = (): string =>
      /<output>(.+?)</.exec(readFileSync(join(folder, ".next/server/app/prerendered.html"), "utf8"))![1]!;
    const first = prerenderedToken();
    await build(admin);
    expect(prerenderedToken()).not.toBe(first);
  });
});
