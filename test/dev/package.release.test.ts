import { chmodSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";

import { untilReady } from "../../dev/process/child.ts";
import { freePort } from "../../dev/process/ports.ts";
import { INSTALL_MS } from "../support/install-limit.ts";
import { expectEventually, start, START_MS, WEIR } from "../support/programs/installed.ts";
import { installTarball, shell } from "../support/programs/package.ts";

const folder = mkdtempSync(join(tmpdir(), "weir-package-"));
const [repository, project] = [join(folder, "repository"), join(folder, "tarball")];

beforeAll(async () => {
  // Otherwise, when the tests run as root, PostgreSQL's files go to a fallback folder.
  chmodSync(folder, 0o711);
  await installTarball(repository, project);
}, INSTALL_MS);

afterAll(() => rmSync(folder, { recursive: true, force: true }), INSTALL_MS);

describe("the package, installed from a tarball without install scripts", () => {
  it(
    "runs all of Weir in the current folder, and its panel's commands work",
    { timeout: START_MS * 2 },
    async () => {
      const port = String(await freePort());
      const launcher = await start(project, "start --demo", { WEIR_PORT: port });
      const output = (): string => readFileSync(launcher.logFile, "utf8");
      await untilReady(launcher, () => output().includes("Ctrl-C stops"), { timeoutMs: START_MS });
      const lineOf = (prefix: string): string =>
        output()
          .split("\n")
          .find((line) => line.startsWith(prefix))!;
      expect(output()).toContain(`Logs: ${join(project, ".weir/log")}\n`);

      const [id] = /hello-\d+/.exec(await shell(project, lineOf("curl ")))!;
      await expectEventually(project, lineOf("WEIR_URL="), id);
      const env = { WEIR_URL: `http://127.0.0.1:${port}`, WEIR_TOKEN: await shell(project, `${WEIR} token`) };
      await expectEventually(project, `${WEIR} subscriptions list`, "demo-legacy-crm", env);
      // The demo's schemas were checked in a worker thread, whose script has a path of its own.
      expect(await shell(project, `${WEIR} types generate`, env)).toContain("interface ComAcmeOrderPlaced");
      const [script] = /assets\/[\w-]+\.js/.exec(await (await fetch(`${env.WEIR_URL}/console/`)).text())!;
      expect((await fetch(`${env.WEIR_URL}/console/${script}`)).status).toBe(200);
      expect((await fetch(`${env.WEIR_URL}/portal/`)).status).toBe(200);
      expect(await (await fetch(`${env.WEIR_URL}/openapi.json`)).text()).toContain("Creates a subscription.");

      await launcher.stop();
      expect(launcher.exit()).toEqual({ code: 0, signal: null });
    },
  );
});

describe("the workspaces", () => {
  it("pack the SDK with its code, without an earlier build", { timeout: START_MS }, async () => {
    expect(await shell(repository, "npm pack --workspace sdk --dry-run --json --silent")).toContain(
      "dist/sdk/index.js",
    );
  });

  it("refuse to pack the CLI alone", async () => {
    await expect(shell(repository, "npm pack --workspace cli")).rejects.toThrow("part of @weir/platform");
  });
});
