import { randomBytes } from "node:crypto";
import { mkdtempDisposableSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";

import { freePort } from "../../dev/process/ports.ts";
import { startCommand } from "../support/cli/command.ts";
import { createEmptyDatabase } from "../support/database.ts";
import { startDurablePostgres } from "../support/local-services.ts";
import { startProcess } from "../support/process.ts";

test(
  "WEIR_DATABASE_URL and WEIR_SECRET_KEYS are all that an installation needs",
  { timeout: 180_000 },
  async () => {
    await using stack = new AsyncDisposableStack();
    const { path: cwd } = stack.use(mkdtempDisposableSync(join(tmpdir(), "weir-two-settings-")));
    // The doctor rejects the run's PostgreSQL, which is not durable.
    const database = stack.use(await createEmptyDatabase(stack.use(await startDurablePostgres()).url));
    const settings = {
      WEIR_DATABASE_URL: database.url,
      WEIR_SECRET_KEYS: randomBytes(32).toString("base64"),
    };
    const run = async (
      env: Readonly<Record<string, string>>,
      ...args: readonly string[]
    ): Promise<string> => {
      const { code, stdout, stderr } = await startCommand(args, { cwd, env }).ended;
      if (code !== 0) throw new Error(`weir ${args.join(" ")} exited with ${code}:\n${stdout}${stderr}`);
      return stdout.trim();
    };

    await run(settings, "doctor");
    await run(settings, "migrate");
    // The default port may be taken on this machine.
    const port = String(await freePort());
    const WEIR_URL = `http://127.0.0.1:${port}`;
    for (const name of ["server", "workers"] as const) {
      const env = { ...settings, WEIR_PORT: port };
      const child = await startProcess(name, { env, logFile: join(cwd, `${name}.log`) });
      stack.defer(() => child.stop());
    }
    const operator = { WEIR_URL, WEIR_TOKEN: await run(settings, "keys", "create", "admin", "--local") };
    await expect.poll(() => run(operator, "status")).toMatch(/^event log +ok +available, in PostgreSQL/m);
    expect(await run(settings, "doctor")).toMatch(/^ok +Event log: It is in PostgreSQL\.$/m);

    await run(operator, "subscriptions", "create", "orders", "--pull");
    await run(operator, "publish", "--source=/shop", "--type=order.placed", "--id=order-1", "--wait");
    expect(await run(operator, "deliveries", "list", "orders", "--json")).toContain("order-1");
    // A tenant's pages and cursors are encrypted, with a key that the database has.
    const tenant = { WEIR_URL, WEIR_TOKEN: await run(operator, "tenants", "token", "acme") };
    await run(tenant, "search");

    // Nothing listens at that address. Each ends, although the database is all that it can reach.
    const other = { ...settings, WEIR_PORT: "0", WEIR_KAFKA_BROKERS: `127.0.0.1:${await freePort()}` };
    for (const name of ["server", "workers"]) {
      await expect(run(other, name)).rejects.toThrow(
        /exited with 1:.*is in PostgreSQL, but WEIR_KAFKA_BROKERS is set\. Unset it, or run `.*log move`/s,
      );
    }
  },
);
