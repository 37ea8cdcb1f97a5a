import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";

import type axe from "axe-core";
import { type Browser, type Page } from "playwright-core";
import { afterAll, beforeAll, beforeEach, expect, onTestFinished, vi } from "vitest";

import { buildConsole } from "../../../dev/launcher/console.ts";
import { untilConsuming } from "../sdk/running-consumer.ts";
import { HAS_CHROMIUM, launchChromium } from "../chromium.ts";
import { startWeir, type Weir, type WeirOptions } from "../weir.ts";

const ROOT = join(import.meta.dirname, "../../..");

/** Text that runs script or loads an image if a page treats it as HTML. Either fails the test. */
export const HOSTILE_HTML = `<img src=x onerror="alert(1)"><script>alert(2)</script>`;

/** A platform and a browser, shared by the tests of one file. */
export interface ConsoleSuite {
  readonly weir: Weir;
  /**
   * Opens a page such as "events?filter=x" in a new browser profile, signed in with every scope unless `scope` or
   * `token` says otherwise (null for no token). The test fails on an uncaught error, an alert, a violation of the
   * Content-Security-Policy or a request to an origin other than Weir's and `allowOrigin`.
   */
  open(path: string, options?: OpenOptions): Promise<Page>;
  /** Opens any address with the same checks. */
  visit(url: string, allowOrigin?: string, options?: PageOptions): Promise<Page>;
}

interface PageOptions {
  /** Makes the page poll every second, for a test that would otherwise wait up to 15 s for each refresh. */
  readonly pollsOften?: boolean;
  /** How many pixels of a screenshot make one CSS pixel. */
  readonly pixelRatio?: number;
}

interface OpenOptions extends PageOptions {
  readonly scope?: string;
  readonly token?: string | null;
  readonly allowOrigin?: string;
}

/** Builds the console, and starts Weir with workers and Chromium, for the tests of the calling file. */
export function useConsole(options: WeirOptions | (() => Promise<WeirOptions>) = {}): ConsoleSuite {
  vi.setConfig({ testTimeout: 120_000 });
  let weir: Weir | undefined;
  let browser: Browser | undefined;
  beforeAll(async () => {
    if (!HAS_CHROMIUM) return;
    await buildConsole();
    browser = await launchChromium();
    const own = typeof options === "function" ? await options() : options;
    weir = await startWeir({ workers: own.serve !== true, ...own });
    if (own.workers !== false) await untilConsuming(weir);
  }, 180_000);
  beforeEach(({ skip }) =>
    skip(
      !HAS_CHROMIUM,
      "The bundled Chromium needs Linux on x64 with libnss3. To use another, set WEIR_TEST_CHROMIUM to its path.",
    ),
  );
  afterAll(async () => {
    await browser?.close();
    await weir?.[Symbol.asyncDispose]();
  });
  const visit: ConsoleSuite["visit"] = (url, allowOrigin, pageOptions) =>
    openPage(browser as Browser, url, [weir?.baseUrl, allowOrigin], pageOptions);
  return {
    visit,
    get weir() {
      return weir as Weir;
    },
    async open(path, { scope, allowOrigin, ...given } = {}) {
      const { token = await (weir as Weir).token(scope === undefined ? {} : { scope }) } = given;
      return visit(
        `${weir?.baseUrl}/console/${path}${token === null ? "" : `#token=${token}`}`,
        allowOrigin,
        given,
      );
    },
  };
}

/** Opens an address in a new browser profile, with the checks of `ConsoleSuite.open`, until the test ends. */
export async function openPage(
  browser: Browser,
  url: string,
  origins: readonly (string | undefined)[],
  { pollsOften = false, pixelRatio = 1 }: PageOptions = {},
): Promise<Page> {
  const context = await browser.newContext({
    viewport: { width: 1440, height: 900 },
    deviceScaleFactor: pixelRatio,
    reducedMotion: "reduce",
    locale: "en-US",
    timezoneId: "Europe/Berlin",
    permissions: ["clipboard-read", "clipboard-write"],
  });
  context.setDefaultTimeout(30_000);
  if (pollsOften)
    await context.addInitScript(`{
      const original = setInterval;
      setInterval = (action, ms, ...args) => original(action, Math.min(ms, 1000), ...args);
    }`);
  const page = await context.newPage();
  const problems: string[] = [];
  page.on("pageerror", (error) => problems.push(`Uncaught error: ${error.message}`));
  page.on("dialog", (dialog) => {
    if (dialog.type() === "beforeunload") return void dialog.accept();
    problems.push(`Script ran: ${dialog.message()}`);
    void dialog.dismiss();
  });
  page.on("console", (message) => {
    if (/Content.Security.Policy/.test(message.text())) problems.push(message.text());
  });
  page.on("request", (request) => {
    const { origin } = new URL(request.url());
    if (!origins.includes(origin)) problems.push(`Request to ${origin}`);
  });
  onTestFinished(async ({ task }) => {
    if (task.result?.state === "fail")
      await screenshot(page, `failed-${task.name.replaceAll(/\W+/g, "-").slice(0, 40)}`);
    await context.close();
    expect(problems).toEqual([]);
  });
  await page.goto(url);
  return page;
}

/** The options of axe-core, as code for the page. Rules that cannot be serious are skipped, and only colours differ between themes. */
const AXE_OPTIONS = {
  light: `rules: Object.fromEntries(axe._audit.rules
    .filter(({ impact }) => impact === "minor" || impact === "moderate")
    .map(({ id }) => [id, { enabled: false }]))`,
  dark: `runOnly: ["color-contrast"]`,
};

/** Fails if axe-core finds a serious or critical violation in either theme. */
export async function expectAccessible(page: Page): Promise<void> {
  if (await page.evaluate<boolean>("window.axe === undefined"))
    await page.evaluate(readFileSync(new URL(import.meta.resolve("axe-core/axe.min.js")), "utf8"));
  await inBothThemes(page, async (theme) => {
    // Only the violations are returned, because copying the whole report takes long.
    const violations = await page.evaluate<axe.Result[]>(
      `axe.run({ resultTypes: ["violations"], ${AXE_OPTIONS[theme]} }).then(({ violations }) => violations)`,
    );
    const serious = violations
      .filter(({ impact }) => impact === "serious" || impact === "critical")
      .flatMap(({ id, nodes }) =>
        nodes.slice(0, 3).map((node) => `${theme} ${id}: ${node.html} ${node.failureSummary ?? ""}`),
      );
    expect.soft(serious).toEqual([]);
  });
}

/** Saves NAME-light.png and NAME-dark.png in console/screenshots, if that folder exists. */
export async function screenshot(page: Page, name: string): Promise<void> {
  const folder = join(ROOT, "console/screenshots");
  if (!existsSync(folder)) return;
  await inBothThemes(page, (theme) =>
    page.screenshot({ path: join(folder, `${name}-${theme}.png`), fullPage: true }),
  );
}

async function inBothThemes(
  page: Page,
  action: (theme: "dark" | "light") => Promise<unknown>,
): Promise<void> {
  for (const colorScheme of ["dark", "light"] as const) {
    await page.emulateMedia({ colorScheme });
    await page.evaluate("new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)))");
    await action(colorScheme);
  }
}
