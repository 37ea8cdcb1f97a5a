import { spawnSync } from "node:child_process";
import { setTimeout as sleep } from "node:timers/promises";
import { type Browser, chromium, type LaunchOptions } from "playwright-core";

const INSTALLED = process.env["WEIR_TEST_CHROMIUM"];
const IS_REQUIRED = process.env["WEIR_TEST_INTEROP"] === "required";
const LAUNCH_TRIES = 60;

/** Whether there is a Chromium: the one that WEIR_TEST_CHROMIUM names, or the one from npm, which is for Linux on x64 with NSS. */
export const HAS_CHROMIUM: boolean =
  INSTALLED !== undefined ||
  (process.platform === "linux" && process.arch === "x64" && (IS_REQUIRED || hasNss()));

function hasNss(): boolean {
  const { error, stdout } = spawnSync("/sbin/ldconfig", ["-p"], { encoding: "utf8" });
  return error === undefined && stdout.includes("libnss3.so");
}

async function unpack(): Promise<string> {
  const packed = await import("@sparticuz/chromium");
  return packed.default.executablePath();
}

export async function launchChromium(options: LaunchOptions = {}): Promise<Browser> {
  // The sandbox does not work as root. The package's default arguments would disable CORS checks.
  // Without a GPU, Chromium would emulate one, which takes more CPU than drawing in software.
  const args = ["--no-sandbox", "--font-render-hinting=none", "--disable-gpu", ...(options.args ?? [])];
  for (let tries = 1; ; tries += 1) {
    try {
      return await chromium.launch({ ...options, executablePath: INSTALLED ?? (await unpack()), args });
    } catch (error) {
      // Another test file may still be unpacking the executable and its fonts.
      if (tries === LAUNCH_TRIES) throw error;
      await sleep(500);
    }
  }
}
