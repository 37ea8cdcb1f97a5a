import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { cpSync, globSync } from "node:fs";
import { join } from "node:path";
import { beforeAll, describe, expect, test } from "vitest";

import { freePort } from "../../dev/process/ports.ts";
import { runWithEnv } from "../support/cli/command.ts";
import { createApplication, type Application } from "../support/outbox/application.ts";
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
  start,
  TIMEOUT_MS,
} from "./python.ts";
import { testPythonScenarios } from "./scenarios/python.suite.ts";

let weir: Weir;
let shop: Application;

const LOAD = `
import os, batch, psycopg_pool, weir
with psycopg_pool.ConnectionPool(os.environ["DATABASE_URL"]) as pool:
    batch.run(weir.Client(os.environ["WEIR_URL"], os.environ["WEIR_TOKEN"]), weir.create_inbox(pool, name="warehouse"))`;

/** Runs a `weir` command that is not part of the README, and returns its standard output. */
async function cli(...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await runWithEnv(
    { WEIR_URL: weir.baseUrl, WEIR_TOKEN: env["WEIR_TOKEN"]! },
    args,
  );
  if (code !== 0) throw new Error(`weir ${args.join(" ")}\n${stdout}${stderr}`);
  return stdout;
}

describe.skipIf("missing" in python)("the Python package", { timeout: TIMEOUT_MS }, () => {
  beforeAll(installPackage, TIMEOUT_MS);

  describe("with a Weir", () => {
    beforeAll(async () => {
      await using stack = new AsyncDisposableStack();
      shop = stack.use(await createApplication());
      await shop.owner.query(`grant execute on function weir.mark_handled to ${shop.appRole};
      grant create on schema public to ${shop.appRole}`);
      await shop.app.query("create table invoices (amount int); create table sales (id text)");
      const settings = {
        WEIR_OUTBOXES: `shop=${shop.relayUrl}`,
        WEIR_SECRET_KEYS: randomBytes(32).toString("base64"),
        WEIR_WEBHOOK_ALLOWED_NETWORKS: "127.0.0.0/8",
      };
      weir = stack.use(await startWeir({ serve: true, env: settings }));
      Object.assign(env, {
        WEIR_URL: weir.baseUrl,
        WEIR_TOKEN: await weir.token(),
        DATABASE_URL: shop.appUrl,
      });
      const started = stack.move();
      return () => started.disposeAsync();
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
      expect(await bash("python stats.py")).toMatch(/^\d{4}-\d\d-\d\d 120 120\n$/);

      const tail = start("python tail.py");
      await expect.poll(tail.output).toContain("{");
      const [, id] = /:(\S+)\n$/.exec(await bash(subscribeToPull!))!;
      await expect.poll(tail.output).toContain(id);
      const consumer = start("python consume.py");
      await expect
        .poll(() => cli("where", "/shop", id!), { interval: 500 })
        .toContain("com.acme.invoice.created");
      expect((await shop.app.query("table invoices")).rows).toEqual([{ amount: 120 }]);
      consumer.child.kill("SIGTERM");
      expect(await once(consumer.child, "exit")).toEqual([0, null]);
      expect(await cli("deliveries", "list", "billing")).toMatch(/delivered/i);
    });

    test("its README loads a batch without the event that it rejects", async () => {
      await cli("subscriptions", "create", "warehouse", "--pull", "--filter", "type = sold");
      for (const [id, data] of Object.entries({ bad: "{}", good: '{"amount": 1}' }))
        await cli("publish", "--source", "/shop", "--type", "sold", "--id", id, "--data", data);
      start(`python -c '${LOAD}'`);
      await expect.poll(async () => (await shop.app.query("table sales")).rows).toEqual([{ id: "good" }]);
    });

    // This comes last, because the README's programs must work without the development tools.
    test("its own tests pass against a real Weir", async () => {
      await installTools();
      expect(await bash(`pytest -q -m "not release" "$WEIR/sdk/python/tests"`)).toMatch(/^\d+ passed/m);
    });
  });

  describe("with its development tools", () => {
    beforeAll(installTools, TIMEOUT_MS);

    describe("passes the scenarios", () => {
      testPythonScenarios(join(project, ".venv/bin/python"), "slow");
    });

    test("it passes ruff and mypy, and so do the README's programs with its types", async () => {
      const [generated] = globSync(join(project, ".venv/lib/*/site-packages/weir/gen"));
      cpSync(generated!, join(sources, "src/weir/gen"), { recursive: true });
      // With one cache, the second run does not check the libraries again.
      const output = await bash(`
        export MYPY_CACHE_DIR="$PWD/.mypy_cache"
        mypy --strict ${programs.map(({ name }) => name).join(" ")}
        cd "${sources}"; ruff format --check; ruff check; mypy`);
      expect(output.match(/^Success/gm)).toHaveLength(2);
    });
  });
});
