import { spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { cpSync, globSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { delimiter, join } from "node:path";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";

import { freePort } from "../../dev/process/ports.ts";
import { copyRepository } from "../dev/package.ts";
import { blocksOf, read, ROOT } from "../docs/markdown.ts";
import { need, offer, run } from "../interop/program.ts";
import { startWeir, type Weir } from "../support/weir.ts";

// Installs sdk/python as its README says, in a new virtual environment, and runs its checks and its own tests there.

const TIMEOUT_MS = 600_000;
const BLOCKS = blocksOf("sdk/python/README.md");

const folder = mkdtempSync(join(tmpdir(), "weir-python-"));
const [clone, project] = [join(folder, "clone"), join(folder, "project")];
const sources = join(clone, "sdk/python");
afterAll(() => rmSync(folder, { recursive: true, force: true }));

const python = await offer("the Python package", () =>
  need(
    "python3",
    ["-c", "import ensurepip, sys; sys.exit(sys.version_info < (3, 11))"],
    "Python 3.11 with venv",
  ),
);

let weir: Weir;
const env: Record<string, string> = {
  WEIR: clone,
  PIP_CONSTRAINT: join(sources, "requirements-dev.txt"),
};

/** Runs a script in the project's folder, and returns its standard output. */
async function bash(script: string, path: readonly string[] = [join(folder, "bin")]): Promise<string> {
  const PATH = [...path, join(project, ".venv/bin"), process.env["PATH"]].join(delimiter);
  const options = { cwd: project, env: { ...env, PATH }, timeout: TIMEOUT_MS };
  const { code, stdout, output } = await run("bash", ["-e", "-o", "pipefail", "-c", script], options);
  if (code !== 0) throw new Error(`${script}\n${output}`);
  return stdout;
}

/** Like `bash`, but every command of Node.js fails. */
const withoutNode = (script: string): Promise<string> => bash(script, [join(folder, "no-node")]);

/** Starts a program of the virtual environment, which is killed when the test ends. */
function start(command: string) {
  const child = spawn("bash", ["-c", `exec .venv/bin/${command} 2>&1`], {
    cwd: project,
    env: { ...process.env, ...env },
  });
  onTestFinished(() => void child.kill("SIGKILL"));
  let output = "";
  child.stdout.setEncoding("utf8").on("data", (text: string) => (output += text));
  return { child, output: () => output };
}

describe.skipIf("missing" in python)("the Python package", { timeout: TIMEOUT_MS }, () => {
  const [install, ...commands] = BLOCKS.flatMap(({ language, text }) => (language === "sh" ? [text] : []));
  const programs = BLOCKS.filter(({ language }) => language === "python").map(({ text }) => ({
    name: /^# (\w+\.py)\n/.exec(text)![1]!,
    text,
  }));

  beforeAll(async () => {
    for (const name of ["project", "bin", "no-node"]) mkdirSync(join(folder, name));
    symlinkSync(join(ROOT, "cli/weir.mjs"), join(folder, "bin/weir"));
    for (const name of ["node", "npm", "npx"])
      writeFileSync(join(folder, "no-node", name), "#!/bin/sh\nexit 127\n", { mode: 0o755 });
    for (const { name, text } of programs) writeFileSync(join(project, name), text);
    await copyRepository(clone);
    await withoutNode(install!);
    weir = await startWeir({
      workers: true,
      env: {
        WEIR_SECRET_KEYS: randomBytes(32).toString("base64"),
        WEIR_WEBHOOK_ALLOWED_NETWORKS: "127.0.0.0/8",
      },
    });
    Object.assign(env, { WEIR_URL: weir.baseUrl, WEIR_TOKEN: await weir.token() });
    return () => weir[Symbol.asyncDispose]();
  }, TIMEOUT_MS);

  test("its README leads to a verified webhook, a search, a consumer and a tail", async () => {
    const port = String(await freePort());
    const [createKey, subscribe, receiveAndPublish, subscribeToPull, ...others] = commands.map((text) =>
      text.replaceAll("3000", port).replace("http://127.0.0.1:8080", weir.baseUrl),
    );
    expect(others).toEqual([]);
    const secrets = await bash(`${createKey}${subscribe}echo "$SHOP_KEY $WEBHOOK_SECRET"`);
    const [SHOP_KEY, WEBHOOK_SECRET] = secrets.trim().split(" ");
    Object.assign(env, { SHOP_KEY, WEBHOOK_SECRET });

    const [flask, publish] = receiveAndPublish!.split(" &\n");
    const receiver = start(flask!);
    await expect.poll(receiver.output).toContain("Running on");
    const name = /^published (events\/\S+)\n$/.exec(await bash(publish!))![1]!;
    await expect.poll(receiver.output).toContain("verified com.acme.order.placed {'amount': 120}\n");
    const unsigned = await fetch(`http://127.0.0.1:${port}/webhooks`, { method: "POST", body: "{}" });
    expect(unsigned.status).toBe(401);
    expect(await bash("python search.py")).toBe(`found ${name} 120\n`);

    const tail = start("python tail.py");
    await expect.poll(tail.output).toContain("{");
    const [, id] = /:(\S+)\n$/.exec(await bash(subscribeToPull!))!;
    await expect.poll(tail.output).toContain(id);
    const consumer = start("python consume.py");
    await expect.poll(consumer.output).toContain("billing 120 attempt 1\n");
    consumer.child.kill("SIGTERM");
    expect(await once(consumer.child, "exit")).toEqual([0, null]);
    expect(await bash("weir deliveries list billing")).toMatch(/delivered/i);
  });

  describe("with its development tools", () => {
    beforeAll(async () => void (await bash(`pip install -r "$PIP_CONSTRAINT"`)), TIMEOUT_MS);

    test.concurrent("its own tests pass against a real Weir", async ({ expect }) => {
      expect(await bash(`pytest -q "$WEIR/sdk/python/tests"`)).toMatch(/^\d+ passed/m);
    });

    test.concurrent("it passes ruff and mypy, and so do the README's programs with its types", async ({
      expect,
    }) => {
      // A copy, because the other tests build from the clone meanwhile.
      const copy = join(folder, "checked");
      cpSync(sources, copy, { recursive: true, filter: (path) => !/__pycache__|_cache$/.test(path) });
      const [generated] = globSync(join(project, ".venv/lib/*/site-packages/weir/gen"));
      cpSync(generated!, join(copy, "src/weir/gen"), { recursive: true });
      const output = await bash(`
        mypy --strict ${programs.map(({ name }) => name).join(" ")}
        cd "${copy}"; ruff format --check; ruff check; mypy`);
      expect(output.match(/^Success/gm)).toHaveLength(2);
    });

    test.concurrent("a git URL and an sdist give the same files as the folder", async ({ expect }) => {
      await withoutNode(`
        pip install --no-deps --target from-git "git+file://$WEIR#subdirectory=sdk/python"
        (cd "$WEIR/sdk/python" && hatchling build --target sdist --directory "${project}")
        pip install --no-deps --target from-sdist weir_sdk-*.tar.gz
        for copy in from-git from-sdist; do
          diff -r -x __pycache__ $copy/weir .venv/lib/*/site-packages/weir
        done`);
      // Nothing else is installed, such as a top-level google or io.
      const { version } = JSON.parse(read("package.json")) as { version: string };
      const installed = globSync("*", { cwd: join(project, "from-sdist") });
      expect(installed.toSorted()).toEqual(["weir", `weir_sdk-${version}.dist-info`]);
    });
  });
});
