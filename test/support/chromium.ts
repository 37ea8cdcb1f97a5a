import { setTimeout as sleep } from "node:timers/promises";
import { type Browser, chromium } from "playwright-core";

const INSTALLED = process.env["WEIR_TEST_CHROMIUM"];
const LAUNCH_TRIES = 60;

/** Whether there is a Chromium: the one that WEIR_TEST_CHROMIUM names, or the one from npm, which is for Linux on x64. */
export const HAS_CHROMIUM: boolean =
  INSTALLED !== undefined || (process.platform === "linux" && process.arch === "x64");

export async function launchChromium(): Promise<Browser> {
  const executablePath = INSTALLED ?? (await (await import("@sparticuz/chromium")).default.executablePath());
  // The sandbox does not work as root. The package's default arguments would disable CORS checks.
  // Without a GPU, Chromium would emulate one, which takes more CPU than drawing in software.
  const args = ["--no-sandbox", "--font-render-hinting=none", "--disable-gpu"];
  for (let tries = 1; ; tries += 1) {
    try {
      return await chromium.launch({ executablePath, args });
    } catch (error) {
      // Another test file may still be unpacking the executable.
      if (tries === LAUNCH_TRIES) throw error;
      await sleep(500);
    }
  }
}
