import { cpSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";

import { INSTALL_MS } from "../support/install-limit.ts";
import { startWeir, type Weir } from "../support/weir.ts";
import { installPython, need, offer, run } from "./program.ts";

// Follows docs/getting-started/clients.md: generates each client, and runs a program with it against a server.

const ROOT = join(import.meta.dirname, "../..");

const folder = mkdtempSync(join(tmpdir(), "weir-clients-"));
cpSync(join(ROOT, "examples/clients"), folder, { recursive: true });
cpSync(join(import.meta.dirname, "grpc-python"), join(folder, "python"), { recursive: true });

const [python, go] = await Promise.all([
  offer("a generated Python client", () => installPython(join(folder, "python/requirements.txt"))),
  offer("a generated Go client", async () => {
    // Keeps Go from downloading another toolchain.
    const env = { GOTOOLCHAIN: "local", GOFLAGS: "-buildvcs=false" };
    await need("go", ["mod", "download"], "examples/clients/go/go.mod", { cwd: join(folder, "go"), env });
    return env;
  }),
]);

let weir: Weir;
beforeAll(async () => {
  weir = await startWeir({ workers: true });
});
afterAll(async () => {
  rmSync(folder, { recursive: true });
  await weir[Symbol.asyncDispose]();
});

for (const [language, offered, out, example] of [
  ["python", python, ".", ["python3", "main.py"]],
  ["go", go, "gen", ["go", "run", "."]],
] as const) {
  test.skipIf("missing" in offered)(
    `a generated ${language} client publishes, searches and tails`,
    async () => {
      const token = await weir.token({ scope: "events.write events.read" });
      const env = { ...("peer" in offered && offered.peer), WEIR_URL: weir.baseUrl, WEIR_TOKEN: token };
      const options = { cwd: join(folder, language), env };
      const generated = await run("npm", ["--prefix", ROOT, "run", "client", "--", language, out], options);
      if (generated.code !== 0) throw new Error(generated.output);

      const { code, stdout, output } = await run(example[0], example.slice(1), options);
      if (code !== 0) throw new Error(output);
      const name = /^published (events\/%2Fexamples%2F\S+)/.exec(stdout)?.[1];
      expect(stdout).toBe(`published ${name}\nfound ${name}\ntailed ${name} {"amount":120}\n`);
    },
    INSTALL_MS,
  );
}
