import { afterAll, beforeAll, beforeEach, describe, expect, test } from "vitest";

import { OUTBOX_INSTALL_SQL } from "#core/outbox/install-sql.ts";
import { migrate } from "#event-store/setup.ts";

import { postgresOwner } from "../../../dev/database/owner.ts";
import { type Child } from "../../../dev/process/child.ts";
import { runTool, type ToolOptions } from "../../../dev/process/tool.ts";
import { createWeirClient } from "../../../sdk/index.ts";
import { bundledWeir } from "../../support/cli/bundled-weir.ts";
import { silentLogger } from "../../support/logger.ts";
import { blocksOf } from "../../support/markdown.ts";
import { queryOnce } from "../../support/postgres/query.ts";
import { type FaultProxy, startFaultProxy } from "../../support/sdk/fault-proxy.ts";
import { logOf, startWeir, type Weir } from "../../support/weir.ts";
import { createServer, findPostgres, PASSWORD, type Server } from "./servers.ts";
import { createShop, FILTER, type Shop, SHOP_SQL } from "./shop.ts";

// Follows docs/operating/postgresql.md. The tests are one story: each begins where the one before has left the databases.

const [OLD, NEW] = [findPostgres(16), findPostgres(18)];
const PARTITIONS = { WEIR_TOPIC_EVENTS_PARTITIONS: "3", WEIR_TOPIC_DEAD_LETTERS_PARTITIONS: "1" };
const PATIENT = { timeout: 60_000, interval: 250 };
const IS_COPY = "select admin.is_copy()";

/** The two databases. Each is owned by a role of the same name, which is no superuser. */
type Name = "platform" | "shop";

describe.runIf(OLD && NEW)("no acknowledged event is lost or reordered", { timeout: 240_000 }, () => {
  const stack = new AsyncDisposableStack();
  let [original, upgraded, other]: Server[] = [];
  /** Stand in for the DNS records of the databases. */
  let addresses: Record<Name, FaultProxy>;
  let weir: Weir;
  let worker: Child;
  let shop: Shop;

  const urlOf = (name: Name): string =>
    `postgres://${name}:${PASSWORD}@${new URL(addresses[name].baseUrl).host}/${name}`;

  /** Runs a script in an operator's shell, and rejects if a command fails. */
  async function sh(
    script: string,
    variables: object = {},
    options: Partial<ToolOptions> = {},
  ): Promise<string> {
    const env = { PATH: `${NEW}/bin:${process.env["PATH"]}`, ...variables };
    const args = ["--norc", "-c", `set -eo pipefail; weir() { ${bundledWeir()}; }\n${script}`];
    return runTool("bash", args, { failure: script, env, ...options });
  }
  const cli = async (line: string) =>
    sh(`weir ${line}`, { WEIR_URL: weir.baseUrl, WEIR_TOKEN: await weir.token() });

  function follow(has: string, variables: object, options?: Partial<ToolOptions>): Promise<string> {
    const blocks = blocksOf("docs/operating/postgresql.md");
    return sh(
      blocks.find(({ language, text }) => language === "sh" && text.includes(has))!.text,
      variables,
      options,
    );
  }

  async function createDatabase(server: Server, name: Name): Promise<void> {
    for (const sql of [
      `drop database if exists ${name}`,
      `drop role if exists ${name}`,
      `create role ${name} login password '${PASSWORD}'`,
      `create database ${name} owner ${name}`,
    ])
      await queryOnce(server.urlOf("postgres"), sql);
  }

  /** Step 1 of a move. Returns a function that follows a later step. */
  async function replicate(name: Name, from: Server, to: Server): Promise<(has: string) => Promise<string>> {
    await createDatabase(to, name);
    const variables = { DATABASE: name, OLD_URL: from.urlOf(name), NEW_URL: to.urlOf(name) };
    await follow("create subscription", variables);
    return (has) => follow(has, variables);
  }

  /** Only deliveries that wait through a move can be overtaken. */
  async function withBacklog(move: () => Promise<void>): Promise<void> {
    await cli("subscriptions pause work");
    await shop.untilMore(10);
    await move();
    await shop.untilMore(10);
    await cli("subscriptions resume work");
  }

  async function expectLedger(): Promise<void> {
    await shop.check();
    // A process that keeps running through a move does not look again.
    expect(await queryOnce(urlOf("platform"), IS_COPY)).toEqual([{ is_copy: false }]);
    expect(await cli("audit")).toContain("Every offset is accounted for.");
    expect(await cli("status")).not.toMatch(/lost|not being relayed/);
  }

  beforeAll(async () => {
    original = stack.use(await createServer(OLD!));
    upgraded = stack.use(await createServer(NEW!, "--no-data-checksums"));
    other = stack.use(await createServer(NEW!));
    await Promise.all([original.start(), other.start()]);
    const openAddress = async () => stack.use(await startFaultProxy(original!.urlOf("postgres")));
    addresses = { platform: await openAddress(), shop: await openAddress() };
    for (const name of ["platform", "shop"] as const) await createDatabase(original, name);
    await queryOnce(urlOf("shop"), OUTBOX_INSTALL_SQL + SHOP_SQL);
    await migrate({ url: urlOf("platform"), logger: silentLogger });
    const env = { WEIR_OUTBOXES: `shop=${urlOf("shop")}`, WEIR_OUTBOX_RETENTION: "1s", ...PARTITIONS };
    weir = stack.use(await startWeir({ databaseUrl: urlOf("platform"), env }));
    worker = await weir.startWorker();
    await cli(`subscriptions create work --pull --ordered --filter '${FILTER}'`);
    const client = createWeirClient({ baseUrl: weir.baseUrl, token: await weir.token() });
    shop = stack.use(createShop(client, urlOf("shop")));
    shop.start();
  });
  afterAll(() => stack.disposeAsync());
  let hasFailed = false;
  beforeEach(({ skip, onTestFailed }) => {
    skip(hasFailed, "An earlier step has failed.");
    onTestFailed(() => void (hasFailed = true));
  });

  test("by pg_upgrade of both databases from PostgreSQL 16 to 18", async () => {
    await shop.untilMore(10);
    await expectLedger();
    await withBacklog(async () => {
      await worker.stop();
      await original!.stop();
      const folders = {
        OLD_BIN: original!.bin,
        OLD_DATA: original!.dataDir,
        NEW_BIN: upgraded!.bin,
        NEW_DATA: upgraded!.dataDir,
      };
      const login = { PGUSER: "weir", PGPASSWORD: PASSWORD, LC_ALL: "C" };
      await follow("pg_upgrade", { ...folders, ...login }, { user: postgresOwner(), cwd: upgraded!.dataDir });
      await upgraded!.start();
      await follow("vacuumdb", { NEW_URL: upgraded!.urlOf("postgres") });
      for (const address of Object.values(addresses)) address.target(upgraded!.urlOf("postgres"));
      worker = await weir.startWorker();
    });
    await expectLedger();
  });

  test("by a move of Weir's database while Weir is stopped", async () => {
    const step = await replicate("platform", upgraded!, other!);
    await withBacklog(async () => {
      await Promise.all([worker.stop(), weir.server.stop()]);
      await step("connection limit 0");
      await step("drop subscription");
      addresses.platform.target(other!.urlOf("postgres"));
      const settings = { WEIR_DATABASE_URL: urlOf("platform"), ...PARTITIONS };
      expect(await follow("weir migrate", settings)).toContain("Sequences were behind");
      await weir.restartServer();
      worker = await weir.startWorker();
    });
    await expectLedger();
  });

  test("a dump of the moved database is a copy, although both were loaded into new clusters", async () => {
    await using spare = await createServer(NEW!);
    await spare.start();
    await createDatabase(spare, "platform");
    const urls = { OLD_URL: other!.urlOf("platform"), NEW_URL: spare.urlOf("platform") };
    await sh('pg_dump "$OLD_URL" | psql --quiet --set=ON_ERROR_STOP=1 "$NEW_URL"', urls);
    expect(await queryOnce(urls.NEW_URL, IS_COPY)).toEqual([{ is_copy: true }]);
  });

  test("by a move of the application's database, after retention has emptied its outbox", async () => {
    const step = await replicate("shop", upgraded!, other!);
    await shop.stop();
    const entries = "select from weir.outbox union all select from weir.published";
    await expect.poll(() => queryOnce(urlOf("shop"), entries), PATIENT).toEqual([]);
    await step("connection limit 0");
    await step("drop subscription");
    expect(await step("weir outbox install")).toContain("has been moved ahead");
    addresses.shop.target(other!.urlOf("postgres"));
    shop.start();
    await shop.untilMore(10);
    await expectLedger();
  });

  test("by a move of Weir's database while Weir runs, without `weir migrate`", async () => {
    const step = await replicate("platform", other!, upgraded!);
    await withBacklog(async () => {
      await step("connection limit 0");
      await step("drop subscription");
      addresses.platform.target(upgraded!.urlOf("postgres"));
    });
    await expectLedger();
    expect(JSON.stringify([weir.log(), logOf(worker)])).toContain("Sequences were behind");
  });
});
