import { globSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";

import { expectFirstWebhook } from "../support/deliveries/first-webhook.ts";
import { INSTALL_MS } from "../support/install-limit.ts";
import { START_MS, WEIR } from "../support/programs/installed.ts";
import { shell } from "../support/programs/package.ts";
import { expectStarter } from "./starter.ts";
import { pack, unpack } from "./tarball.ts";

const folder = mkdtempSync(join(tmpdir(), "weir-package-"));
const project = join(folder, "tarball");

beforeAll(async () => unpack(await pack(join(folder, "repository")), project), INSTALL_MS);
afterAll(() => rmSync(folder, { recursive: true, force: true }), INSTALL_MS);

describe("the package, unpacked beside only the dependencies that it declares", () => {
  it("takes `weir serve` from an empty database to a webhook", { timeout: START_MS * 2 }, async () => {
    await expectFirstWebhook({ cwd: project, weir: WEIR, serve: `${WEIR} serve` });
  });

  it("has the SDK, with types", async () => {
    const script = `
      const { createWeirClient } = await import("@weir/platform/sdk");
      const { createWeirAdminClient } = await import("@weir/platform/sdk/admin");
      console.log(typeof createWeirClient, typeof createWeirAdminClient);`;
    expect(await shell(project, `node --input-type=module -e '${script}'`)).toBe("function function");
    const required = 'typeof require("@weir/platform/sdk").createWeirClient';
    expect(await shell(project, `node --no-experimental-require-module -p '${required}'`)).toBe("function");
    expect(globSync("node_modules/@weir/platform/dist/{,cjs/}sdk/index.d.ts", { cwd: project })).toHaveLength(
      2,
    );
  });

  it("creates the starter project, with the SDK, outside a clone", async () => {
    await expectStarter(project, WEIR);
  });

  it("has only the manual of the Python package", () => {
    const cwd = join(project, "node_modules/@weir/platform");
    expect(globSync("{,dist/}sdk/python/*", { cwd })).toEqual(["sdk/python/README.md"]);
  });

  it("depends on every library that it loads, even lazily", () => {
    const installed = join(project, "node_modules/@weir/platform");
    const { dependencies } = JSON.parse(readFileSync(join(installed, "package.json"), "utf8")) as {
      readonly dependencies: object;
    };
    // The samples are text for receivers, with imports of their own.
    const exclude = ["dist/console/**", "dist/lib/core/signatures/samples/**"];
    const files = globSync("dist/**/*.js", { cwd: installed, exclude });
    const library = /(?:\sfrom |\b(?:import|require)\()"((?:@[\w-]+\/)?\w[\w.-]*)(?:\/[^"]*)?"[;)]/g;
    const loaded = new Set(
      files.flatMap((file) =>
        [...readFileSync(join(installed, file), "utf8").matchAll(library)].map(([, name]) => name!),
      ),
    );
    expect(loaded).toContain("pino-pretty");
    expect([...loaded].filter((name) => !(name in dependencies))).toEqual([]);
  });

  it("has the manual, which its messages refer to", () => {
    expect(globSync("node_modules/@weir/platform/docs/reference/settings.md", { cwd: project })).toHaveLength(
      1,
    );
  });

  it("has the licences of the console's fonts", () => {
    const licences = readFileSync(
      join(project, "node_modules/@weir/platform/dist/console/dist/licenses.md"),
      "utf8",
    );
    expect(licences.match(/^SIL OPEN FONT LICENSE Version/gm)).toHaveLength(2);
  });
});
