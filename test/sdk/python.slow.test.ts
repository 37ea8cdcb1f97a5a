import { spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { cpSync, globSync } from "node:fs";
import { join } from "node:path";
import { beforeAll, describe, expect, onTestFinished, test } from "vitest";

import { freePort } from "../../dev/process/ports.ts";
import { startWeir, type Weir } from "../support/weir.ts";
import {
  bash,
  commands,
  env,
  installPackage,
  installTools,
  programs,
  project,
  python,
  sources,
  TIMEOUT_MS,
} from "./python.ts";

let weir: Weir;

/** Starts a program of the virtual environment, which is killed when the test ends. */
function start(command: string) {
  const child = spawn("bash", ["--norc", "-c", `exec .venv/bin/${command} 2>&1`], {
    cwd: project,
    env: { ...process.env, ...env },
  });
  onTestFinished(() => void child.kill("SIGKILL"));
  let output = "";
  child.stdout.setEncoding("utf8").on("data", (text: string) => (output += text));
  return { child, output: () => output };
}

describe.skipIf("missing" in python)("the Python package", { timeout: TIMEOUT_MS }, () => {
  beforeAll(installPackage, TIMEOUT_MS);
  beforeAll(async () => {
    weir = await startWeir({
      serve: true,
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
    beforeAll(installTools, TIMEOUT_MS);

    test("its own tests pass against a real Weir", async () => {
      expect(await bash(`pytest -q -m "not release" "$WEIR/sdk/python/tests"`)).toMatch(/^\d+ passed/m);
    });

    test("it passes ruff and mypy, and so do the README's programs with its types", async () => {
      const [generated] = globSync(join(project, ".venv/lib/*/site-packages/weir/gen"));
      cpSync(generated!, join(sources, "src/weir/gen"), { recursive: true });
      // The others need libraries that only python.release.test.ts installs.
      const typed = programs.filter(({ name }) => !/^outbox_|_async/.test(name));
      // With one cache, the second run does not check the libraries again.
      const output = await bash(`
        export MYPY_CACHE_DIR="$PWD/.mypy_cache"
        mypy --strict ${typed.map(({ name }) => name).join(" ")}
        cd "${sources}"; ruff format --check; ruff check; mypy`);
      expect(output.match(/^Success/gm)).toHaveLength(2);
    });
  });
});
