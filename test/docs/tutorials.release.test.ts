import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";

import { freePort } from "../../dev/process/ports.ts";
import { startReceiver } from "../support/deliveries/receiver.ts";
import { findPgDump } from "../support/programs/find.ts";
import { copyRepository, ROOT, shell, USER_ENV } from "../support/programs/package.ts";
import { queryOnce } from "../support/postgres/query.ts";
import { createEmptyDatabase } from "../support/database.ts";
import { INSTALL_MS } from "../support/install-limit.ts";
import { createServiceFolder, startDurablePostgres } from "../support/local-services.ts";
import { openTutorial, type Tutorial } from "./tutorial.ts";

vi.setConfig({ testTimeout: 300_000 });

const { folder, remove } = createServiceFolder("weir-tutorials-");
const prefix = join(folder, "global");
const NPM = { npm_config_prefer_offline: "true", npm_config_audit: "false" };

beforeAll(async () => {
  const clone = join(folder, "weir");
  await copyRepository(clone);
  symlinkSync(join(ROOT, "node_modules"), join(clone, "node_modules"));
  await shell(clone, `npm install -g --prefix '${prefix}' "./$(npm pack --silent)"`, NPM);
}, INSTALL_MS);
afterAll(remove, INSTALL_MS);

/** Opens a tutorial in an empty folder beside the clone, with the installed `weir` command and a port of its own. */
async function open(name: string, addresses = {}, settings = {}): Promise<Tutorial> {
  const cwd = join(folder, name);
  mkdirSync(cwd);
  const WEIR_PORT = String(await freePort());
  const WEIR_URL = `http://127.0.0.1:${WEIR_PORT}`;
  return openTutorial(`docs/getting-started/${name}.md`, {
    cwd,
    env: { ...NPM, ...settings, WEIR_PORT, WEIR_URL, PATH: `${prefix}/bin:${USER_ENV["PATH"]}` },
    addresses: { ...addresses, "http://127.0.0.1:8080": WEIR_URL },
  });
}

test("two services exchange a typed event, which is published twice and handled once", async () => {
  const { next, run, save, start } = await open("two-services");
  await start("Weir is running");
  await run(); // installs the SDK
  save("ts");
  await run(); // pushes the schema
  await run(); // creates the subscription and the keys
  save("ts");
  save("ts");
  const checkTypes = next("sh");
  await run(checkTypes);
  await run(); // publishes

  const billing = await start("Invoice");
  const [invoice, where] = [next("text"), next("sh")];
  await expect.poll(() => run(where)).toMatch(/"stored"[^]*invoices[^]*(DELIVERED|SUCCEEDED)/);
  expect(billing().match(/^Invoice.*/gm)).toEqual([invoice]);

  const shop = join(folder, "two-services/shop.ts");
  writeFileSync(shop, readFileSync(shop, "utf8").replace("total: 120", 'total: "120"'));
  await expect(run(checkTypes)).rejects.toThrow("'string' is not assignable to type 'number'");
});

test("a customer gets a signed webhook for its own event only, and a link to the portal", async () => {
  const port = await freePort();
  const { next, run, save, start } = await open("customer-webhooks", {
    "http://127.0.0.1:3000": `http://127.0.0.1:${port}`,
    "listen(3000": `listen(${port}`,
  });
  await start("Weir is running");
  await run(); // makes the type public
  await run(); // installs the library
  save("js");
  const receiver = await start("Listening");
  await run(); // adds the endpoint
  await run(); // publishes

  const [verified, list] = [next("text"), next("sh")];
  await expect.poll(() => run(list)).toMatch(/\bdelivered\b/);
  expect(receiver().match(/^Verified.*/gm)).toEqual([verified]);
  const link = await run();
  expect(link).toMatch(/\/portal\/#token=weir_tt_\w+$/);
  expect((await fetch(link)).status).toBe(200);
});

test.skipIf(findPgDump() === undefined)("`weir serve` gets alerts, retention and a backup", async () => {
  // `weir doctor` rejects the run's PostgreSQL, which has fsync off.
  const postgres = await startDurablePostgres();
  onTestFinished(async () => postgres[Symbol.asyncDispose]());
  const weir = await createEmptyDatabase(postgres.url);
  const scratch = await createEmptyDatabase(postgres.url);
  await using chat = await startReceiver();
  const [server, tls] = ["postgres://weir:PASSWORD@db.example.com", "sslmode=verify-full&sslrootcert=system"];
  const { next, run, save, start } = await open(
    "production",
    {
      [`${server}/weir?${tls}`]: weir.url,
      [`${server}/scratch?${tls}`]: scratch.url,
      "https://hooks.slack.com": chat.url,
    },
    { WEIR_WEBHOOK_ALLOWED_NETWORKS: "127.0.0.0/8" },
  );
  await run(); // writes the settings
  await start("Listening");
  expect(await run()).toMatch(/^ok +Settings/m);
  expect(await run()).toContain("events/%2Fshop:order-1");
  save("js");
  expect(await run()).toContain("subscriptions/invoices");
  await run(); // adds the alerts
  expect(chat.requests).toHaveLength(1);
  await run(); // checks the status
  expect(await run()).toBe(next("text"));

  // Without the retention, a partition would be a month.
  expect(await queryOnce(weir.url, "select tableoid::regclass from events.event limit 1")).toEqual([
    { tableoid: expect.stringMatching(/event_\d{4}_\d\d_\d\d$/) as string },
  ]);
});
