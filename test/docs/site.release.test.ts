import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { globSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import type { Page } from "playwright-core";
import { afterEach, beforeAll, describe, expect, test } from "vitest";

import { HAS_CHROMIUM, launchChromium } from "../support/chromium.ts";
import { PAGES, read, ROOT } from "../support/markdown.ts";

const DOCS = join(ROOT, "dev/docs.mjs");

/** Where the site has a Markdown file of the repository. */
const addressOf = (path: string) => path.replace("README.md", "index.md").replace(".md", ".html");

/** Queries that a language model wrote without seeing the manual, each with the model-labelled pages that answer it. The ranking is tuned on them. */
const QUERIES: readonly (readonly [string, readonly string[]])[] = [
  ["getting started", ["docs/getting-started/first-event.md", "docs/getting-started/local.md", "README.md"]],
  ["docker compose", ["docs/operating/deploy.md"]],
  ["publish event python", ["sdk/python/README.md"]],
  ["transactional outbox", ["docs/guides/outbox.md"]],
  ["verify webhook signature", ["docs/guides/webhooks.md", "docs/reference/webhooks.md", "sdk/README.md"]],
  ["webhook retries", ["docs/guides/deliveries.md", "docs/reference/delivery-limits.md"]],
  [
    "dead letter queue",
    [
      "docs/guides/running-a-consumer.md",
      "docs/reference/delivery-topics.md",
      "docs/guides/deliveries.md",
      "docs/operating/dead-letters.md",
    ],
  ],
  ["replay events", ["docs/guides/recovery.md", "docs/guides/rebuilding.md"]],
  ["ordering guarantees", ["docs/guides/deliveries.md"]],
  ["exactly once", ["docs/guides/inbox.md"]],
  ["idempotency key", ["docs/guides/ingest.md", "docs/reference/ingest.md"]],
  ["environment variables", ["docs/reference/settings.md"]],
  ["backup restore", ["docs/operating/restore.md", "docs/reference/restores.md"]],
  ["upgrade", ["docs/operating/upgrading.md"]],
  ["prometheus metrics", ["docs/reference/telemetry.md", "docs/operating/deploy.md"]],
  ["rotate api key", ["docs/operating/authentication.md"]],
  ["retention", ["docs/operating/retention.md"]],
  ["schema compatibility", ["docs/guides/changing-events.md", "docs/reference/breaking-changes.md"]],
  ["search syntax", ["docs/reference/filter.md", "docs/guides/search.md"]],
  ["operator precedence", ["docs/reference/filter.md"]],
  ["celery", ["docs/getting-started/coming-from.md"]],
  ["live tail", ["docs/guides/tail.md"]],
  ["create tenant", ["docs/guides/tenants.md", "docs/getting-started/customer-webhooks.md"]],
  ["rate limit 429", ["docs/reference/tenants.md", "docs/reference/webhooks.md", "docs/reference/ingest.md"]],
  ["kubernetes helm", ["docs/operating/deploy.md"]],
  ["do I need kafka", ["docs/operating/kafka.md", "docs/operating/event-log.md"]],
  [
    "consumer lag",
    ["docs/operating/runbook.md", "docs/operating/scaling.md", "docs/operating/consumer-groups.md"],
  ],
  ["alert slack", ["docs/operating/alerts.md"]],
  ["max event size", ["docs/reference/ingest.md", "docs/reference/settings.md"]],
  ["cli commands", ["docs/reference/cli-reference.md", "docs/getting-started/cli.md"]],
  ["tls https", ["docs/operating/running.md", "docs/reference/settings.md"]],
  ["delete personal data gdpr", ["docs/operating/erasure.md"]],
];

describe.skipIf(!HAS_CHROMIUM)("the manual as a site, under a base path", { timeout: 180_000 }, () => {
  let site: string;
  let page: Page;
  const problems: string[] = [];

  beforeAll(async () => {
    const server = spawn(process.execPath, [DOCS, "--port=0", "--base=https://example.com/weir"], {
      stdio: ["ignore", "pipe", "inherit"],
    });
    const exit = once(server, "exit");
    const output: string[] = [];
    for await (const line of createInterface(server.stdout)) {
      output.push(line);
      if (line.startsWith("The manual is at ")) break;
    }
    site = output.at(-1)?.split(" ").at(-1) ?? "";
    if (!/^http:\/\/127\.0\.0\.1:\d+\/weir\/$/.test(site)) throw new Error(output.join("\n"));

    const browser = await launchChromium();
    page = await browser.newPage({ viewport: { width: 1440, height: 900 }, colorScheme: "light" });
    // The browser is slow on a busy machine.
    page.setDefaultTimeout(120_000);
    page.on("pageerror", (error) => problems.push(error.message));
    page.on("response", (response) => response.status() >= 400 && problems.push(response.url()));
    await page.route(
      (url) => !url.href.startsWith(site),
      (route) => {
        problems.push(`a request outside the site: ${route.request().url()}`);
        return route.abort();
      },
    );
    return async () => {
      await browser.close();
      server.kill();
      await exit;
    };
  }, 900_000);

  afterEach(() => {
    if (problems.length > 0) throw new Error(problems.splice(0).join("\n"));
  });

  /** Opens a page, and waits until React handles its buttons. */
  async function open(path: string) {
    await page.goto(site + path);
    await page.waitForFunction(
      `Object.keys(document.querySelector(".rp-search-button")).some((key) => key.startsWith("__reactProps"))`,
    );
  }

  /** Searches from the open page, and returns the Markdown files of the first three results. */
  async function firstThree(query: string): Promise<string[]> {
    await page.locator(".rp-search-button").first().click();
    await page.locator(".rp-search-panel__input").fill(query);
    await page.locator(".rp-suggest-item, .rp-no-search-result").first().waitFor();
    const links = (await page.evaluate(
      `Array.from(document.querySelectorAll(".rp-suggest-item a"), (link) => link.origin + link.pathname)`,
    )) as string[];
    await page.keyboard.press("Escape");
    return links.slice(0, 3).map((link) => `${link.replace(/\/$/, "/README").replace(site, "")}.md`);
  }

  test("the right page is among the first three results for at least 27 of 30 queries", async () => {
    await open("");
    const misses: string[] = [];
    for (const [query, answers] of QUERIES) {
      const found = await firstThree(query);
      if (!found.some((path) => answers.includes(path))) misses.push(`${query}: ${found.join(", ")}`);
    }
    expect(misses).toSatisfy(() => QUERIES.length - misses.length >= 27, misses.join("\n"));
  });

  test.each([
    ["Kysely inbox", ["docs/guides/inbox.md", "docs/reference/inbox.md"]],
    ["max attempts", ["docs/guides/deliveries.md", "docs/reference/delivery-limits.md"]],
    ["poison message", ["docs/guides/deliveries.md", "docs/reference/consumers.md"]],
    ["point in time recovery", ["docs/operating/restore.md"]],
    ["graceful shutdown", ["docs/guides/running-a-consumer.md"]],
    [
      "dead letter queue",
      [
        "docs/guides/running-a-consumer.md",
        "docs/reference/delivery-topics.md",
        "docs/guides/deliveries.md",
        "docs/operating/dead-letters.md",
      ],
    ],
  ])("the search finds %s with the words in either order", async (query, answers) => {
    await open("docs/guides/tail");
    expect(await firstThree(query)).toContainEqual(expect.toBeOneOf(answers));
    expect(await firstThree(query.split(" ").toReversed().join(" "))).toContainEqual(
      expect.toBeOneOf(answers),
    );
  });

  test("the keyboard opens the search, chooses a result and goes to its section", async () => {
    await open("docs/guides/tail");
    // The shortcut is registered a moment after the buttons start to work.
    await expect
      .poll(
        async () => {
          await page.keyboard.press("Control+k");
          return page.locator(".rp-search-panel__input:focus").count();
        },
        { interval: 1000, timeout: 30_000 },
      )
      .toBe(1);
    await page.keyboard.insertText("graceful shutdown");
    const second = await page.locator(".rp-suggest-item a").nth(1).getAttribute("href");
    expect(second).toMatch(/^\/weir\/.+#./);
    for (const key of ["ArrowDown", "Enter"]) {
      // Rspress updates its key handler in a React effect, which runs after the results are drawn.
      await page.evaluate("new Promise((done) => requestIdleCallback(() => done()))");
      await page.keyboard.press(key);
    }
    await expect.poll(() => page.url()).toBe(new URL(second!, site).href);
  });

  test.each([
    ["Rebuilding a read model", "docs/guides/rebuilding"],
    ["createWeirClient", "sdk/reference/sdk/functions/createWeirClient"],
  ])("the search for %s leads to %s", async (words, path) => {
    await open("");
    await page.locator(".rp-search-button").first().click();
    await page.locator(".rp-search-panel__input").fill(words);
    await page.locator(`.rp-suggest-item a[href*="${path}"]`).first().click();
    await expect.poll(() => page.locator("h1").innerText()).toContain(words);
    expect(page.url()).toContain(site + path);
    expect((await fetch(page.url())).status).toBe(200);
  });

  test("the search for a setting finds it in the text of the reference", async () => {
    await open("");
    await page.locator(".rp-search-button").first().click();
    await page.locator(".rp-search-panel__input").fill("WEIR_RETENTION");
    await page.locator('.rp-suggest-item a[href*="docs/reference/settings"]').first().click();
    await expect.poll(() => page.url()).toContain(`${site}docs/reference/settings`);
  });

  test("the navigation has the parts of the manual, and leads to their pages", async () => {
    await open("");
    const sidebar = page.locator(".rp-doc-layout__sidebar");
    await sidebar.getByText("Operating", { exact: true }).click();
    await expect.poll(() => sidebar.getByText("Monitor and troubleshoot").isVisible()).toBe(true);
    await sidebar.getByRole("link", { name: "Runbook" }).click();
    await expect.poll(() => page.url()).toBe(`${site}docs/operating/runbook`);
  });

  test("dark mode can be chosen, and lasts", async () => {
    const background = () => page.evaluate("getComputedStyle(document.body).backgroundColor");
    await open("");
    const light = await background();
    await page.locator(".rp-switch-appearance:visible").first().click();
    await expect.poll(background).not.toBe(light);
    await open("docs/");
    expect(await background()).not.toBe(light);
  });

  test("every link and anchor resolves, and the manual and the SDK exports are all there", async () => {
    const files = globSync("**/*.html", { cwd: join(ROOT, "dev/site/dist/html") });
    await open("");
    const pages = (await page.evaluate(`Promise.all(${JSON.stringify(files)}.map(async (file) => {
      const url = ${JSON.stringify(site)} + file;
      const html = new DOMParser().parseFromString(await (await fetch(url)).text(), "text/html");
      const all = (name) => Array.from(html.querySelectorAll("[" + name + "]"), (node) => node.getAttribute(name));
      return { url, ids: all("id"), links: [...all("href"), ...all("src")].map((link) => new URL(link, url).href) };
    }))`)) as { url: string; ids: string[]; links: string[] }[];
    const anchors = new Map(pages.map(({ url, ids }) => [url, ids]));

    const manual = PAGES.filter((path) => path.startsWith("docs/"));
    const links = new Set([
      ...pages.flatMap((each) => each.links).filter((link) => link.startsWith(new URL(site).origin)),
      ...manual.map((path) => site + addressOf(path)),
    ]);
    expect(links.size).toBeGreaterThan(1000);
    const broken: string[] = [];
    for (const link of links) {
      const [url = "", anchor] = link.split("#");
      const ids = anchors.get(url.replace(/\/$/, "/index.html")) ?? anchors.get(`${url}.html`);
      const resolves = anchor ? ids?.includes(decodeURIComponent(anchor)) : (ids ?? (await fetch(url)).ok);
      if (!resolves) broken.push(link);
    }
    expect(broken).toEqual([]);

    const subpaths = Object.keys((JSON.parse(read("sdk/package.json")) as { exports: object }).exports);
    for (const subpath of subpaths.filter((each) => !each.includes("*"))) {
      const names = Object.keys(await import(join(ROOT, "sdk", `${subpath === "." ? "index" : subpath}.ts`)));
      const list = await (await fetch(site + join("sdk/reference/sdk", subpath, "index.html"))).text();
      expect(names.filter((name) => !list.includes(`>${name}<`))).toEqual([]);
    }
    // TypeDoc numbers the page of an entry point that it is given twice.
    expect(files.filter((file) => /index-\d/.test(file))).toEqual([]);
  });

  test("a busy port is reported, and the running site is left alone", async () => {
    const { port } = new URL(site);
    const { status, stderr } = spawnSync(process.execPath, [DOCS, "--port", port], { encoding: "utf8" });
    expect(stderr).toContain(`Port ${port} is in use.`);
    expect(status).toBe(1);
    expect((await fetch(site)).status).toBe(200);
  });
});
