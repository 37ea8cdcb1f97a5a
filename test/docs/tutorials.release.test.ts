import { mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";

import { freePort } from "../../dev/process/ports.ts";
import { HAS_CHROMIUM, launchChromium } from "../support/chromium.ts";
import { expectText } from "../support/console/admin.ts";
import { openPage } from "../support/console/fixture.ts";
import { startReceiver } from "../support/deliveries/receiver.ts";
import { findPgDump } from "../support/programs/find.ts";
import { copyRepository, shell, USER_ENV } from "../support/programs/package.ts";
import { queryOnce } from "../support/postgres/query.ts";
import { INSTALL_MS } from "../support/install-limit.ts";
import { createServiceFolder, startDurablePostgres } from "../support/local-services.ts";
import { blocksOf } from "../support/markdown.ts";
import { GETTING_STARTED } from "./example.ts";
import { type Blocks, expectSample, type Job, openPages, openTerminal, type Terminal } from "./tutorial.ts";

const { folder, remove } = createServiceFolder("weir-tutorials-");

const prefix = join(folder, "global");
const shop = join(folder, "shop");

const NPM = { npm_config_prefix: prefix, npm_config_prefer_offline: "true", npm_config_audit: "false" };
/** The path's first block, which installs the `weir` command for both tests. */
const INSTALL = blocksOf(GETTING_STARTED[0]!)[0]!.text;

beforeAll(async () => {
  const clone = join(folder, "weir");
  await copyRepository(clone);
  await shell(clone, `set -e\n${INSTALL}`, NPM);
  // Nothing may depend on the clone from here on.
  rmSync(clone, { recursive: true });
}, INSTALL_MS);
afterAll(remove, INSTALL_MS);

/** The environment of a reader with a private npm prefix, and the address that stands for port 8080. */
async function createEnvironment() {
  const WEIR_PORT = String(await freePort());
  return {
    WEIR_PORT,
    WEIR_URL: `http://127.0.0.1:${WEIR_PORT}`,
    PATH: `${prefix}/bin:${USER_ENV["PATH"]}`,
    ...NPM,
  };
}

/** What the reader of the path has at hand. */
interface Reader extends Blocks {
  /** The terminal in which Weir runs. */
  readonly first: Terminal;
  readonly second: Terminal;
  /** Runs SQL as the administrator of the production PostgreSQL. */
  readonly administer: (sql: string) => Promise<string>;
}

/** Runs the next block, whose output must match the block after it. */
async function runAndCompare({ next, second }: Reader, exitCode = 0): Promise<void> {
  expectSample(await second.run(next("sh"), exitCode), next("text"));
}

/** The same for a `weir` command that prints differently on a screen. */
async function lookUp({ next, second }: Reader): Promise<void> {
  expectSample(await second.runOnScreen(next("sh")), next("text"));
}

/** Runs the next block until it has printed the block after it, and stops it with Ctrl-C. Returns its output. */
async function runBilling({ next, second }: Reader): Promise<string> {
  const billing = second.start(next("sh"));
  await billing.shows(next("text"));
  await billing.interrupt();
  expect(billing.output()).toMatch(/^Billing has stopped\.\n$/m);
  return billing.output();
}

/** The next block must be a part of this file of the project. */
function expectExcerpt({ next }: Reader, file: string): void {
  const unindent = (text: string): string => text.replaceAll(/^ +/gm, "");
  expect(unindent(readFileSync(join(shop, file), "utf8"))).toContain(unindent(next("ts")));
}

async function firstEvent({ next, first, second }: Reader): Promise<Job> {
  expect(next("sh")).toBe(INSTALL.trimEnd());
  const inFirst = next("sh");
  const weir = first.start(inFirst);
  await weir.shows(next("text"));
  const inSecond = next("sh");
  // `weir init` has printed the same commands as the page.
  const printed = weir
    .output()
    .split("npm start\n")[0]!
    .match(/(?<=^ {2})\S.*/gm);
  expect([...printed!, "npm start"]).toEqual([
    `cd ${shop}`,
    inFirst.split("\n").at(-1),
    `cd ${shop}`,
    ...inSecond.split("\n"),
  ]);

  await second.run(`cd ${shop}`);
  const services = second.start(inSecond);
  await services.shows(next("text"));
  if (HAS_CHROMIUM) {
    const link = /^http.*/m.exec(services.output())![0];
    await using browser = await launchChromium();
    const page = await openPage(browser, link, [new URL(link).origin]);
    for (const text of [/A-\d+/.exec(services.output())![0], "com.acme.order.placed", "invoices"])
      await expectText(page, text);
  }
  await services.interrupt();
  expect(services.output()).toContain("Billing has stopped.");
  return weir;
}

/** Runs the README's summary of the project, with the project's client. */
async function readme({ second }: Reader): Promise<void> {
  const { text } = blocksOf("README.md").find(({ language }) => language === "ts")!;
  const file = join(shop, "src/readme.ts");
  writeFileSync(file, `import { weir } from "./weir.ts";\n${text}`);
  const program = second.start("npm run check; node src/readme.ts");
  await program.shows("Invoice for order A-17");
  await program.interrupt();
  rmSync(file);
}

async function twoServices(reader: Reader): Promise<void> {
  expectExcerpt(reader, "src/shop/orders.ts");
  await runAndCompare(reader); // places an order twice
  expectExcerpt(reader, "src/setup.ts");
  expectExcerpt(reader, "src/billing/handlers.ts");
  expect((await runBilling(reader)).match(/^Invoice/gm)).toHaveLength(1);
  await lookUp(reader);
  reader.save("ts", shop);
  await runAndCompare(reader, 1); // an invalid order
  await runAndCompare(reader); // checks and tests
}

async function outbox(reader: Reader): Promise<void> {
  const { next, save, second } = reader;
  await second.run(next("sh")); // installs Drizzle
  for (let file = 0; file < 3; file += 1) save("ts", shop);
  await runAndCompare(reader); // creates the table
  save("ts", shop);
  await runBilling(reader);
  await lookUp(reader);
  expect(await second.run("npm run shop A-19 80", 1)).toContain("duplicate key");
}

async function retries(reader: Reader): Promise<void> {
  for (let file = 0; file < 2; file += 1) reader.save("ts", shop);
  await runBilling(reader); // fails
  await lookUp(reader);
  await runBilling(reader); // succeeds
  await runBilling(reader); // rejects
  await lookUp(reader);
  reader.save("ts", shop);
  await runAndCompare(reader); // tests
}

async function shutdown(reader: Reader): Promise<void> {
  const { next, save, second } = reader;
  save("ts", shop);
  const billing = second.start(next("sh"));
  await billing.shows("Saved invoice …");
  expect(billing.output()).not.toContain("Sent");
  await billing.interrupt();
  await billing.shows(next("text"));
  expectExcerpt(reader, "src/billing/main.ts");
  await runAndCompare(reader, 1); // crashes
  await runBilling(reader);
}

async function inbox(reader: Reader): Promise<void> {
  for (let file = 0; file < 2; file += 1) reader.save("ts", shop);
  await runAndCompare(reader, 1); // crashes
  await runBilling(reader);
  expect(await runBilling(reader)).not.toContain("of order A-24");
  await lookUp(reader);
}

async function production(reader: Reader, local: Job): Promise<Job> {
  const { next, first, second, administer } = reader;
  await administer(next("sql"));
  await second.run(next("sh")); // writes the settings
  await runAndCompare(reader); // installs the outbox
  await local.interrupt();
  const weir = first.start(next("sh"));
  await weir.shows(next("text"));
  await runAndCompare(reader); // the doctor
  await second.run(next("sh")); // creates the keys
  await runBilling(reader);
  await second.run(next("sh")); // adds the alerts
  await lookUp(reader);
  return weir;
}

async function backup(reader: Reader): Promise<void> {
  const { next, second, administer } = reader;
  await second.run(next("sh")); // dumps
  await second.run(next("sh")); // places an order
  await administer(next("sql"));
  await second.run(next("sh")); // names the copy
  await runAndCompare(reader); // restores
  expect(await second.run(next("sh"))).toBe(next("text"));
  await administer(next("sql"));
  expect(await second.run("weir status")).not.toContain("hold");
}

/** Loses Weir's database, and follows the short form of the restore checklist, with the path's backup. */
async function restore({ first, second, administer }: Reader, lost: Job): Promise<void> {
  const billing = second.start("npm run billing");
  await billing.shows("Saved invoice 1 of order B-2.");
  await billing.interrupt();
  await lost.interrupt();
  await administer("drop database weir with (force); create database weir owner weir;");

  const [, load, serve, release] = blocksOf("docs/operating/restore.md").map(({ text }) => text);
  expect(await second.run(load!)).toContain("outboxes/shop: 2 pending again");
  await first.start(serve!).shows("…Listening…");
  expect(await second.run(release!)).toContain("The hold has ended.");

  const after = second.start("npm run shop B-3 10; WEIR_TOKEN=$BILLING_KEY npm run billing");
  await after.shows("Saved invoice 1 of order B-3.");
  await expect.poll(() => second.run("weir where /shop B-2 || true")).toContain('"skipped":true');
  await after.interrupt();
  expect(after.output()).not.toContain("B-2");
}

/** Starts a PostgreSQL whose only role and database are its administrator's, and returns the administrator's URL. */
async function startEmptyPostgres(): Promise<URL> {
  // `weir doctor` rejects the run's PostgreSQL, which has fsync off.
  const postgres = await startDurablePostgres();
  onTestFinished(async () => postgres[Symbol.asyncDispose]());
  await queryOnce(postgres.url, "create role admin superuser login password 'admin'");
  const url = Object.assign(new URL(postgres.url), { username: "admin", password: "admin" });
  await queryOnce(url.href, "drop database if exists weir");
  await queryOnce(url.href, "alter role weir rename to bootstrap");
  return url;
}

test.skipIf(findPgDump() === undefined)(
  "the pages of Getting started take one project from its first event to a restored backup",
  { timeout: INSTALL_MS },
  async () => {
    const postgres = await startEmptyPostgres();
    await using chat = await startReceiver();
    const env = await createEnvironment();
    // The chat is on the loopback interface, where Weir sends no webhooks by default.
    const first = openTerminal(folder, folder, { ...env, WEIR_WEBHOOK_ALLOWED_NETWORKS: "127.0.0.0/8" });
    const second = openTerminal(folder, folder, env);
    const reader: Reader = {
      ...openPages(GETTING_STARTED, {
        "http://127.0.0.1:8080": env.WEIR_URL,
        "db.example.com": postgres.host,
        "?sslmode=verify-full&sslrootcert=system": "",
        "?sslmode=verify-full": "",
        "https://hooks.slack.com": chat.url,
      }),
      first,
      second,
      administer: (sql) => second.run(`psql -v ON_ERROR_STOP=1 '${postgres.href}' <<'END'\n${sql}\nEND`),
    };

    const local = await firstEvent(reader);
    for (const page of [twoServices, outbox, retries, shutdown, inbox]) {
      await page(reader);
      await second.run("npm run check && npm test");
    }
    const served = await production(reader, local);
    expect(chat.requests).toHaveLength(1);
    // Without the retention, a partition would be a month.
    expect(
      await second.run(
        `psql "$WEIR_DATABASE_URL" -Atc 'select tableoid::regclass from events.event limit 1'`,
      ),
    ).toMatch(/event_\d{4}_\d\d_\d\d$/);
    await backup(reader);
    await restore(reader, served);
    await readme(reader);
  },
);

test(
  "a customer gets a signed webhook for its own event only, and a link to the portal",
  { timeout: 300_000 },
  async () => {
    const cwd = join(folder, "webhooks");
    mkdirSync(cwd);
    const [env, port] = [await createEnvironment(), await freePort()];
    const { next, save } = openPages(["docs/getting-started/customer-webhooks.md"], {
      "http://127.0.0.1:8080": env.WEIR_URL,
      "http://127.0.0.1:3000": `http://127.0.0.1:${port}`,
      "listen(3000": `listen(${port}`,
    });
    const open = (): Terminal => openTerminal(folder, cwd, env);
    const { run } = open();
    await open().start(next("sh")).shows("…Weir is running…");
    await run(next("sh")); // makes the type public
    await run(next("sh")); // installs the library
    save("js", cwd);
    const receiver = open().start(next("sh"));
    await receiver.shows("…Listening…");
    await run(next("sh")); // adds the endpoint
    await run(next("sh")); // publishes

    const [verified, list] = [next("text"), next("sh")];
    await expect.poll(() => run(list)).toMatch(/\bdelivered\b/);
    expect(receiver.output().match(/^Verified.*/gm)).toEqual([verified]);
    const link = /^http.*\/portal\/#token=weir_tt_\w+$/m.exec(await run(next("sh")))![0];
    expect((await fetch(link)).status).toBe(200);
  },
);
