import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import {
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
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
  for (const path of ["dev/install.mjs", "dev/after-install.mjs", "lib/runtime/versions"])
    cpSync(join(root, path), join(clone, path), { recursive: true });
  lock("1.0.0");
});

afterEach(() => rmSync(clone, { recursive: true }));

function lock(version: string, more: object = {}, packages: Readonly<Record<string, object>> = {}): void {
  const manifest = { name: "clone", version, ...more };
  writeFileSync(
    join(clone, "package.json"),
    JSON.stringify({ ...manifest, imports: { "#runtime/*": "./lib/runtime/*" } }),
  );
  const lockfile = {
    ...manifest,
    lockfileVersion: 3,
    requires: true,
    packages: { "": manifest, ...packages },
  };
  writeFileSync(join(clone, "package-lock.json"), JSON.stringify(lockfile));
}

/**
 * Starts an entry point that installs what is missing and then runs this script on the chosen Node.js. The entry point
 * itself runs `setup` in between.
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
     const node = await prepare();
    ${setup}
    process.exitCode = await run(node, ["-e", ${JSON.stringify(script)}]);`,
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

  it("is repeated on the pinned Node.js, on which npm skips fewer packages", async () => {
    const newer = "data:text/javascript,Object.defineProperty(process,'version',{value:'v999.0.0'})";
    mkdirSync(join(clone, "pinned", "bin"), { recursive: true });
    mkdirSync(join(clone, "tool"));
    writeFileSync(
      join(clone, "pinned", "bin", "node"),
      `#!/bin/sh\nexec "${process.execPath}" --import "${newer}" "$@"\n`,
      { mode: 0o755 },
    );
    // Like npm 10, leave the link missing.
    writeFileSync(join(clone, ".npmrc"), "bin-links=false");
    const forHere = { version: "1.0.0", optional: true, os: [process.platform] };
    const pinned = { ...forHere, name: "pinned", bin: { node: "bin/node" } };
    const tool = { ...forHere, name: "tool", engines: { node: ">=999" } };
    for (const each of [pinned, tool])
      writeFileSync(join(clone, each.name, "package.json"), JSON.stringify(each));
    lock(
      "1.0.0",
      { optionalDependencies: { pinned: "file:pinned", tool: "file:tool" } },
      {
        pinned,
        tool,
        "node_modules/pinned": { ...forHere, resolved: "pinned", link: true },
        "node_modules/tool": { ...forHere, resolved: "tool", link: true },
      },
    );
    expect((await startEntry("").ended).stderr).not.toContain("could not");
    expect(existsSync(join(clone, "node_modules", "tool"))).toBe(true);
  });
});

describe("on a system without libatomic", { timeout: TIMEOUT_MS }, () => {
  const name = `node-${process.platform}-${process.arch}`;
  const shell = (command: string) =>
    spawnSync(command, { cwd: clone, env: environment(), shell: true, encoding: "utf8" });

  beforeEach(() => {
    const forHere = { version: "1.0.0", optional: true, os: [process.platform] };
    const pinned = { ...forHere, name, bin: { node: "bin/node" } };
    const database = {
      ...forHere,
      name: "database",
      hasInstallScript: true,
      scripts: { postinstall: "node -e 0" },
    };
    const loaderError =
      "node: error while loading shared libraries: libatomic.so.1: cannot open shared object file";
    const optionalDependencies: Record<string, string> = {};
    const packages: Record<string, object> = {};
    mkdirSync(join(clone, "package/bin"), { recursive: true });
    writeFileSync(join(clone, "package/bin/node"), `#!/bin/sh\necho "${loaderError}" >&2\nexit 127\n`, {
      mode: 0o755,
    });
    for (const each of [pinned, database]) {
      writeFileSync(join(clone, "package/package.json"), JSON.stringify(each));
      shell(`tar -czf ${each.name}.tgz package`);
      const resolved = `file:${each.name}.tgz`;
      optionalDependencies[each.name] = resolved;
      packages[`node_modules/${each.name}`] = { ...each, resolved };
    }
    const { postprepare } = JSON.parse(readFileSync(join(root, "package.json"), "utf8")).scripts;
    lock("1.0.0", { optionalDependencies, scripts: { postprepare, other: "node --version" } }, packages);
  });

  it("the command and later npm scripts run on the user's Node.js, and no package is missing", async () => {
    expect(await startEntry("process.exit(7)").ended).toMatchObject({ code: 7 });
    expect(existsSync(join(clone, "node_modules/database"))).toBe(true);
    expect(shell("npm run --silent other").stdout).toBe(`${process.version}\n`);
  });

  it("npm scripts run after a plain npm ci", () => {
    expect(shell("npm ci --silent && npm run --silent other").stdout).toBe(`${process.version}\n`);
  });

  it("one line names the package to install if the user's Node.js is too old", () => {
    writeFileSync(
      join(clone, "old.mjs"),
      `Object.defineProperty(process.versions, "node", { value: "20.20.2" });
       await (await import("./dev/install.mjs")).prepare();`,
    );
    const { status, stderr } = shell("node old.mjs");
    expect(stderr).toMatch(/\nNode\.js 20\.20\.2 is too old .* Install the package libatomic1 .*\n$/);
    expect(status).toBe(1);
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
