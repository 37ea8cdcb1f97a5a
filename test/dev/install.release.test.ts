import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { cpSync, existsSync, mkdirSync, mkdtempSync, rmSync, utimesSync, writeFileSync } from "node:fs";
import { createServer, type ServerResponse } from "node:http";
import { type AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { afterEach, beforeEach, describe, expect, it } from "vitest";

import { environment } from "../support/programs/launcher.ts";

const root = join(import.meta.dirname, "../..");
const INSTALLING = "installing the locked dependencies (npm ci)";
const TIMEOUT_MS = 60_000;

let clone: string;

/** Creates a minimal clone: the installer and a lockfile without dependencies. */
beforeEach(() => {
  clone = mkdtempSync(join(tmpdir(), "weir-clone-"));
  cpSync(join(root, "dev/install.mjs"), join(clone, "dev/install.mjs"));
  lock("1.0.0");
});

afterEach(() => rmSync(clone, { recursive: true }));

function lock(version: string, more: object = {}, packages: Readonly<Record<string, object>> = {}): void {
  const manifest = { name: "clone", version, ...more };
  writeFileSync(join(clone, "package.json"), JSON.stringify(manifest));
  const lockfile = {
    ...manifest,
    lockfileVersion: 3,
    requires: true,
    packages: { "": manifest, ...packages },
  };
  writeFileSync(join(clone, "package-lock.json"), JSON.stringify(lockfile));
}

/**
 * Starts an entry point that installs what is missing and then runs this script. The entry point itself runs
 * `setup` in between.
 */
function startEntry(
  script: string,
  setup = "",
): {
  readonly kill: (signal: NodeJS.Signals) => void;
  readonly says: (text: string) => Promise<void>;
  readonly complains: (text: string) => Promise<void>;
  readonly ended: Promise<{ code: number | null; stdout: string; stderr: string }>;
} {
  const entry = join(clone, "dev", "entry.mjs");
  writeFileSync(
    entry,
    `import { prepare, run } from "./install.mjs";
     await prepare();
    ${setup}
    process.exitCode = await run(process.execPath, ["-e", ${JSON.stringify(script)}]);`,
  );
  const child = spawn(process.execPath, [entry], { env: environment(), stdio: ["ignore", "pipe", "pipe"] });
  const output = { stdout: "", stderr: "" };
  child.stdout.setEncoding("utf8").on("data", (text: string) => (output.stdout += text));
  child.stderr.setEncoding("utf8").on("data", (text: string) => (output.stderr += text));
  return {
    kill: (signal) => child.kill(signal),
    async says(text) {
      while (!output.stdout.includes(text)) await once(child.stdout, "data");
    },
    async complains(text) {
      while (!output.stderr.includes(text)) await once(child.stderr, "data");
    },
    ended: once(child, "close").then(([code]) => ({ code: code as number | null, ...output })),
  };
}

describe("installation before a command", { timeout: TIMEOUT_MS }, () => {
  it("runs the first time, is skipped the second, and runs again after the lockfile changes", async () => {
    const first = await startEntry('console.log("began")').ended;
    expect(first).toMatchObject({ code: 0, stdout: expect.stringContaining("began") as string });
    expect(first.stderr).toContain(INSTALLING);
    expect(existsSync(join(clone, ".weir", "install.lock"))).toBe(false);

    const second = await startEntry('console.log("began")').ended;
    expect(second).toMatchObject({ code: 0, stdout: "began\n" });
    expect(second.stderr).not.toContain(INSTALLING);

    lock("1.0.1");
    expect((await startEntry("").ended).stderr).toContain(INSTALLING);
  });

  it.each([
    ["is skipped after npm ci", [], false],
    ["runs after an npm ci that left packages out", ["--omit=dev"], true],
  ])("%s by hand", async (_, options, isInstalling) => {
    for (const name of ["used", "tool"]) {
      mkdirSync(join(clone, name));
      writeFileSync(join(clone, name, "package.json"), JSON.stringify({ name, version: "1.0.0" }));
    }
    lock("1.0.0", { dependencies: { used: "file:used" }, devDependencies: { tool: "file:tool" } });
    for (const args of [
      ["install", "--package-lock-only"],
      ["ci", ...options],
    ])
      expect(spawnSync("npm", args, { cwd: clone, env: environment() }).status).toBe(0);
    const { code, stderr } = await startEntry("").ended;
    expect([code, stderr.includes(INSTALLING)]).toEqual([0, isInstalling]);
    expect(existsSync(join(clone, "node_modules/tool"))).toBe(true);
  });

  it("runs once if two commands start together", async () => {
    const both = await Promise.all([startEntry("").ended, startEntry("").ended]);
    expect(both.map(({ code }) => code)).toEqual([0, 0]);
    expect(both.filter(({ stderr }) => stderr.includes(INSTALLING))).toHaveLength(1);
  });

  it("fails the command with one line if npm fails", async () => {
    writeFileSync(join(clone, "package-lock.json"), "{");
    const { code, stderr } = await startEntry('console.log("began")').ended;
    expect(code).toBe(1);
    expect(stderr).toMatch(/^The dependencies could not be installed: npm ci exited with code \d+\.$/m);
  });

  it("is not marked complete if npm skipped a package for this platform", async () => {
    const resolved = "file:missing.tgz";
    const packageFor = (os: string): object => ({ version: "1.0.0", resolved, optional: true, os: [os] });
    lock(
      "1.0.0",
      { optionalDependencies: { here: resolved, elsewhere: resolved } },
      { "node_modules/here": packageFor(process.platform), "node_modules/elsewhere": packageFor("aix") },
    );
    const { code, stdout, stderr } = await startEntry('console.log("began")').ended;
    expect(code).toBe(1);
    expect(stdout).not.toContain("began");
    expect(stderr).toMatch(/^npm could not install node_modules\/here: run this again\.$/m);
    lock("1.0.0");
    expect((await startEntry("").ended).stderr).toContain(INSTALLING);
  });

  it("warns and continues if npm cannot install an optional tool", async () => {
    const tool = { version: "1.0.0", resolved: "file:missing.tgz", optional: true, os: [process.platform] };
    lock("1.0.0", {}, { "node_modules/tool": tool });
    const { stdout, stderr } = await startEntry('console.log("began")').ended;
    expect(stdout).toContain("began");
    expect(stderr).toMatch(/^npm could not install node_modules\/tool, .* delete node_modules .*$/m);
    expect((await startEntry("").ended).stderr).not.toContain(INSTALLING);
  });
});

describe("the installation lock", { timeout: TIMEOUT_MS }, () => {
  const hold = (touched: Date): string => {
    const file = join(clone, ".weir", "install.lock");
    mkdirSync(dirname(file));
    writeFileSync(file, "");
    utimesSync(file, touched, touched);
    return file;
  };

  it("is taken over if it is no longer touched, as after a kill", async () => {
    hold(new Date(Date.now() - 120_000));
    expect((await startEntry("").ended).code).toBe(0);
  });

  it("is waited for, with one message, while its owner is alive", async () => {
    const file = hold(new Date());
    const entry = startEntry("");
    await entry.complains(`waiting for another installation, which holds ${file}\n`);
    rmSync(file);
    const { code, stderr } = await entry.ended;
    expect(code).toBe(0);
    expect(stderr.match(/waiting/g)).toHaveLength(1);
  });
});

describe.each([
  ["SIGINT", 130],
  ["SIGTERM", 143],
] as const)("an installation that is interrupted by %s", (signal, status) => {
  it("exits with one line and starts again the next time", { timeout: TIMEOUT_MS }, async () => {
    await using registry = createServer().listen(0, "127.0.0.1");
    await once(registry, "listening");
    const resolved = `http://127.0.0.1:${(registry.address() as AddressInfo).port}/slow.tgz`;
    lock(
      "1.0.0",
      { dependencies: { slow: resolved } },
      { "node_modules/slow": { version: "1.0.0", resolved } },
    );
    writeFileSync(join(clone, ".npmrc"), "allow-remote=all\naudit=false");
    const entry = startEntry('console.log("began")');
    const [, download] = (await once(registry, "request")) as [unknown, ServerResponse];
    entry.kill(signal);
    // npm waits for its downloads before it exits.
    download.writeHead(404).end();
    const { code, stdout, stderr } = await entry.ended;
    expect(code).toBe(status);
    expect(stdout).not.toMatch(/^began$/m);
    expect(stderr).toContain("\ninterrupted\n");
    expect(stderr).not.toContain("could not be installed");
    lock("1.0.0");
    expect((await startEntry("").ended).stderr).toContain(INSTALLING);
  });
});

describe("the command after installation", { timeout: TIMEOUT_MS }, () => {
  it("passes on its exit code", async () => {
    expect((await startEntry("process.exit(7)").ended).code).toBe(7);
  });

  it("receives a duplicated signal only once", async () => {
    const script = `
      let count = 0;
      process.on("SIGINT", () => {
        count++;
        console.log("interrupted");
        setTimeout(() => process.exit(count), 1000);
      });
      setInterval(() => {}, 1000);
      console.log("ready");`;
    // The signals seem 100 ms apart, however long the test takes to send the second.
    const entry = startEntry(script, "let now = Date.now(); Date.now = () => (now += 100);");
    await entry.says("ready");
    entry.kill("SIGINT");
    await entry.says("interrupted");
    entry.kill("SIGINT");
    expect((await entry.ended).code).toBe(1);
  });

  it("reports the signal that ended it", async () => {
    expect((await startEntry('process.kill(process.pid, "SIGTERM")').ended).code).toBe(128 + 15);
  });
});
