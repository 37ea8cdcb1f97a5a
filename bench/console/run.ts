import { spawn } from "node:child_process";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import { gzipSync } from "node:zlib";
import { type Page } from "playwright-core";

import { buildConsole } from "../../dev/launcher/console.ts";
import { type Platform, startPlatform } from "../../test/faults/platform.ts";
import { launchChromium } from "../../test/support/chromium.ts";
import { printRow } from "../support/report.ts";
import { percentile } from "../support/statistics.ts";

const MAX_SCRIPT_BYTES = 300_000;
/** The limit for a "good" Interaction to Next Paint. */
const RESPONSIVE_MS = 200;

/** Records how late a timer fires, which is how long a click would wait for the page. */
const WATCH_DELAYS = `{
  window.delays = [];
  const watch = (due) => setTimeout(() => (delays.push(performance.now() - due), watch(performance.now() + 100)), 100);
  watch(performance.now() + 100);
}`;

/** `npm run bench -- console [--rate 2000] [--seconds 300]`: the size of the first load, and a long live tail. */
export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: { rate: { type: "string", default: "2000" }, seconds: { type: "string", default: "300" } },
  });
  await buildConsole();
  await using platform = await startPlatform();
  await using browser = await launchChromium();
  const page = await browser.newPage({ viewport: { width: 1440, height: 900 } });
  await page.goto(`${platform.baseUrl}/console/events?live=1#token=${platform.token}`);
  await page.getByTestId("tail-status").waitFor();
  await measureFirstLoad(page);
  await measureTail(page, platform, Number(values.rate), Number(values.seconds));
}

async function measureFirstLoad(page: Page): Promise<void> {
  const urls = await page.evaluate<string[]>(
    "performance.getEntriesByType('resource').map(({ name }) => name)",
  );
  let bytes = 0;
  for (const url of new Set(urls.filter((each) => each.endsWith(".js"))))
    bytes += gzipSync(await (await fetch(url)).bytes()).length;
  const size = `${Math.round(bytes / 1_000)} KB`;
  printRow({
    what: "the first load of the Events page",
    measured: `${size} of gzipped script`,
    ratio: size,
    target: `≤ ${MAX_SCRIPT_BYTES / 1_000} KB`,
    isMet: bytes <= MAX_SCRIPT_BYTES,
  });
}

async function measureTail(page: Page, platform: Platform, rate: number, seconds: number): Promise<void> {
  const devtools = await page.context().newCDPSession(page);
  const heapMiB = async (): Promise<number> => {
    await devtools.send("HeapProfiler.collectGarbage");
    return (await devtools.send("Runtime.getHeapUsage")).usedSize / 2 ** 20;
  };
  using _traffic = spawn(
    process.execPath,
    [join(import.meta.dirname, "../../cli/weir.mjs"), "generate", `--rate=${rate}`, `--duration=${seconds}s`],
    { env: { WEIR_URL: platform.baseUrl, WEIR_TOKEN: platform.token }, stdio: "ignore" },
  );
  await page.evaluate(WATCH_DELAYS);
  const warmUp = seconds / 5;
  await sleep(warmUp * 1_000);
  const before = await heapMiB();
  await sleep((seconds - warmUp) * 1_000);
  const delays = await page.evaluate<number[]>("delays");
  const received = Number(await page.getByTestId("tail-status").getAttribute("data-received"));
  const after = await heapMiB();

  const what = `a live tail at ${rate.toLocaleString("en")} events/s for ${seconds} s`;
  const [p50, p99] = [percentile(delays, 0.5), percentile(delays, 0.99)];
  printRow({
    what: `${what}: how long input waits`,
    measured: `p50 ${p50.toFixed(0)} ms, p99 ${p99.toFixed(0)} ms`,
    ratio: `${p99.toFixed(0)} ms`,
    target: `≤ ${RESPONSIVE_MS} ms`,
    isMet: p99 <= RESPONSIVE_MS,
    notes: [`the page received ${Math.round(received / seconds).toLocaleString("en")} events/s`],
  });
  printRow({
    what: `${what}: the page's JavaScript heap after garbage collection`,
    measured: `${after.toFixed(1)} MiB at the end`,
    baseline: `${before.toFixed(1)} MiB after ${warmUp} s`,
    ratio: `${((after / before) * 100).toFixed(1)} %`,
    target: "< 120 %",
    isMet: after / before < 1.2,
  });
}
