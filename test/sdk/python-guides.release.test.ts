import { once } from "node:events";
import { appendFileSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { beforeAll, describe, expect, onTestFinished, test } from "vitest";

import { outboxUninstallSql } from "#core/outbox/install-sql.ts";
import { freePort } from "../../dev/process/ports.ts";
import { bash, env, installPackage, project, python, start, TIMEOUT_MS } from "./python.ts";
import { blocksOf } from "../support/markdown.ts";
import { type Application, createApplication } from "../support/outbox/application.ts";
import { startWeir } from "../support/weir.ts";

// Follows the guides for Django and SQLAlchemy block by block, each in an empty folder and an empty database.

const DJANGO_STUBS = `[mypy]
plugins = mypy_django_plugin.main
[mypy.plugins.django-stubs]
django_settings_module = config.settings
[mypy-config.settings]
ignore_errors = true
`;

/** Writes a block into the file that its first line names. The guides change two generated files, and replace the others. */
function save(folder: string, text: string): void {
  const name = /^# (\S+\.py)\n/.exec(text)![1]!;
  const path = join(folder, name);
  if (name === "config/settings.py") appendFileSync(path, text);
  else if (name === "migrations/env.py")
    writeFileSync(path, readFileSync(path, "utf8").replace("target_metadata = None\n", text));
  else writeFileSync(path, text);
}

/** A database without an outbox, whose owner is no superuser. */
async function createDatabase(): Promise<Application> {
  const shop = await createApplication();
  onTestFinished(() => shop[Symbol.asyncDispose]());
  await shop.owner.query(outboxUninstallSql());
  // Django's test runner creates a database.
  await shop.superuser.query(`alter role ${shop.ownerRole} createdb`);
  return shop;
}

async function untilListening(port: string): Promise<void> {
  await expect.poll(async () => (await fetch(`http://127.0.0.1:${port}/orders`)).status).toBe(405);
}

/** Runs a guide's blocks in order. Returns their output, and the programs that still run. */
async function follow(guide: string, shop: Application) {
  const [folder, port] = [join(project, `${guide}-guide`), String(await freePort())];
  mkdirSync(folder);
  const run = (script: string): Promise<string> => bash(`cd "${folder}"; exec 2>&1; ${script}`);
  const programs: ReturnType<typeof start>[] = [];
  let output = "";
  for (const { language, text } of blocksOf(`docs/guides/${guide}.md`)) {
    const script = text.replaceAll("8000", port);
    if (language === "python") save(folder, text);
    else if (script.includes("BILLING_KEY=")) {
      await shop.owner.query(shop.grants.join("\n"));
      const weir = await startWeir({ serve: true, env: { WEIR_OUTBOXES: `shop=${shop.relayUrl}` } });
      onTestFinished(() => weir[Symbol.asyncDispose]());
      Object.assign(env, { WEIR_URL: weir.baseUrl, WEIR_TOKEN: await weir.token() });
      env["BILLING_KEY"] = (await run(`${script}echo "$BILLING_KEY"`)).trim().split("\n").at(-1)!;
    } else if (script.endsWith(" &\n")) {
      programs.push(...script.split(" &\n").flatMap((command) => (command ? [start(command, folder)] : [])));
      await untilListening(port);
    } else output += await run(script);
  }
  return { run, folder, port, programs, output };
}

async function expectOneInvoice(shop: Application, table: string): Promise<void> {
  await expect
    .poll(() => bash(`weir search 'type = "com.acme.invoice.created"'`))
    .toContain("com.acme.invoice.created");
  const { rows } = await shop.owner.query(`select order_id, amount from ${table}`);
  expect(rows).toEqual([{ order_id: 1, amount: 120 }]);
  await expect.poll(() => bash("weir deliveries list billing")).toMatch(/delivered/i);
}

describe.skipIf("missing" in python)("the Python guides", { timeout: TIMEOUT_MS }, () => {
  beforeAll(installPackage, TIMEOUT_MS);
  beforeAll(async () => {
    env["PIP_CONSTRAINT"] += ` ${env["WEIR"]}/test/sdk/python-examples.txt`;
    await bash("pip install mypy");
  }, TIMEOUT_MS);

  test("the Django service bills an order, passes its tests and stops gracefully", async () => {
    const shop = await createDatabase();
    const { hostname, port, username, password, pathname } = new URL(shop.ownerUrl);
    const database = { PGHOST: hostname, PGPORT: port, PGDATABASE: pathname.slice(1) };
    Object.assign(env, database, { PGUSER: username, PGPASSWORD: password });
    const { run, folder, programs, output } = await follow("django", shop);
    expect(output).toMatch(/^Ran 2 tests.*\n\nOK$/m);
    await expectOneInvoice(shop, "shop_invoice");

    const consumer = programs[1]!;
    consumer.child.kill("SIGTERM");
    expect([await once(consumer.child, "exit"), consumer.output()]).toEqual([[0, null], ""]);

    writeFileSync(join(folder, "mypy.ini"), DJANGO_STUBS);
    const checked = "shop/views.py shop/tests.py shop/management/commands/consume.py";
    expect(await run(`pip install -q django-stubs; mypy --strict ${checked}`)).toContain("Success");
  });

  test("the FastAPI service bills an order, passes its tests, and ends when its consumer does", async () => {
    const shop = await createDatabase();
    env["DATABASE_URL"] = shop.ownerUrl.replace(/^\w+/, "postgresql+asyncpg");
    const { run, port, programs, output } = await follow("sqlalchemy", shop);
    expect(output).toMatch(/^=+ 1 passed in/m);
    await expectOneInvoice(shop, "invoices");

    const [service] = programs;
    service!.child.kill("SIGTERM");
    await once(service!.child, "close");
    expect(service!.output()).toContain("Application shutdown complete");
    await expect(run(`BILLING_KEY=wrong uvicorn main:app --port ${port}; exit 1`)).rejects.toThrow(
      "WeirError",
    );

    expect(await run("mypy --strict main.py test_handlers.py")).toContain("Success");
    // The revision's escaping must leave the SQL unchanged.
    const sql = (await bash("weir outbox sql")).trim().replace(/;$/, "");
    expect(await run("alembic upgrade install_weir --sql")).toContain(sql);
  });
});
