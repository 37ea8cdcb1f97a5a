import { mkdtempDisposableSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";

import { becomeOriginal, isCopy } from "#postgres/restores/copies.ts";

import { type Run, startCommand } from "../support/cli/command.ts";
import { CLOSED_ADDRESS } from "../support/closed-address.ts";
import { copyDatabase, createEmptyDatabase, createTestDatabase, runOnce } from "../support/database.ts";
import { type Application, createApplication, record } from "../support/outbox/application.ts";
import { openDatabase } from "../support/postgres/fixture.ts";
import { findPgDump, run } from "../support/programs/find.ts";
import { startWeir } from "../support/weir.ts";

// test/docs/backup.slow.test.ts has a copy of an installation with Kafka.

const pgDump = findPgDump();
const REFUSAL = /restored copy[^]*restore --take-over/;
const SLOWLY = { timeout: 30_000 };

describe.skipIf(pgDump === undefined)("while production is stopped", { timeout: 120_000 }, () => {
  const stack = new AsyncDisposableStack();
  let shop: Application;
  let production: URL;
  let folder: string;

  const adminUrl = (): string => new URL("/postgres", production).href;
  const dump = (url: string, file: string, ...options: string[]) =>
    run(pgDump!, ["--format=custom", `--file=${join(folder, file)}`, ...options, url]);
  const load = (url: string, file = "weir.dump") =>
    run(
      ["pg_restore"],
      ["--no-owner", "--no-privileges", "--exit-on-error", `--dbname=${url}`, join(folder, file)],
    );

  /** Runs a command with production's settings, except for the database. */
  function weir(url: string, line: string, own: Record<string, string> = {}): Promise<Run> {
    const env = {
      WEIR_DATABASE_URL: url,
      WEIR_OUTBOXES: `shop=${shop.relayUrl}`,
      WEIR_PORT: "0",
      WEIR_TOPIC_EVENTS_PARTITIONS: "3",
      WEIR_TOPIC_DEAD_LETTERS_PARTITIONS: "1",
      WEIR_STOP_DELAY: "0s",
      ...own,
    };
    return startCommand(line.split(" "), { cwd: folder, env }).ended;
  }

  /** Starts Weir on a database, has it publish the outbox's entries, and stops it. */
  async function relay(databaseUrl: string): Promise<void> {
    const env = { WEIR_OUTBOXES: `shop=${shop.relayUrl}` };
    await using _weir = await startWeir({ serve: true, eventLog: "postgres", databaseUrl, env });
    await vi.waitFor(async () => expect(await shop.count("outbox")).toBe(0), SLOWLY);
  }

  beforeAll(async () => {
    folder = stack.use(mkdtempDisposableSync(join(tmpdir(), "weir-copies-"))).path;
    shop = stack.use(await createApplication());
    production = new URL(stack.use(await createTestDatabase()).url);
    await record(shop.app, { id: "order" });
    await relay(production.href);
    await dump(production.href, "weir.dump");
  }, 120_000);
  afterAll(() => stack.disposeAsync());

  test("nothing runs on a loaded dump, and the outbox resends only when the copy takes over", async () => {
    await using copy = await createEmptyDatabase();
    await load(copy.url);
    for (const [line, own] of [
      ["serve", {}],
      ["server", {}],
      ["workers", {}],
      ["store cancel --yes", {}],
      ["log move --yes", { WEIR_KAFKA_BROKERS: CLOSED_ADDRESS }],
      ["doctor", {}],
    ] as const) {
      const { code, stdout, stderr } = await weir(copy.url, line, own);
      expect([line, code, stdout + stderr]).toEqual([line, 1, expect.stringMatching(REFUSAL)]);
    }

    expect(await weir(copy.url, "migrate")).toMatchObject({ code: 0 });
    const rehearsal = await weir(copy.url, "restore", { WEIR_OUTBOXES: "" });
    expect(rehearsal).toMatchObject({ code: 0, stdout: expect.stringContaining("you are done") });
    expect(rehearsal.stdout).not.toContain("Next:");
    expect(await weir(copy.url, "restore --yes")).toMatchObject({
      code: 4,
      stdout: expect.stringMatching(REFUSAL),
    });
    expect(await shop.count("outbox")).toBe(0);

    expect(await weir(copy.url, "restore --take-over")).toMatchObject({
      code: 0,
      stdout: expect.stringMatching(/1 pending again[^]*Next:/),
    });
    await relay(copy.url);
  });

  test("nothing runs on a copy of the database's files after `weir restore`, even without the hold", async () => {
    await using copy = await copyDatabase(adminUrl(), production.pathname.slice(1));
    expect(await weir(copy.url, "restore")).toMatchObject({ code: 4 });
    expect(await weir(copy.url, "restore --release")).toMatchObject({ code: 0 });
    const { code, stdout, stderr } = await weir(copy.url, "workers");
    expect([code, stdout + stderr]).toEqual([1, expect.stringMatching(REFUSAL)]);
    expect(await shop.count("outbox")).toBe(0);
  });

  test("a move by logical replication makes no copy, but a dump of the moved database does", async () => {
    await using moved = await createEmptyDatabase();
    await dump(production.href, "schema.dump", "--schema-only");
    await load(moved.url, "schema.dump");
    await using db = openDatabase(moved.url);
    await db.pool.query("insert into admin.original (dump_load) values (gen_random_uuid())");
    expect(await isCopy(db.pool)).toBe(false);
    await becomeOriginal(db.pool, undefined);
    expect(await isCopy(db.pool)).toBe(false);

    await using copy = await createEmptyDatabase();
    await dump(moved.url, "moved.dump");
    await load(copy.url, "moved.dump");
    await using copied = openDatabase(copy.url);
    expect(await isCopy(copied.pool)).toBe(true);
  });

  test("a dump that is loaded in the original's place needs no --take-over", async () => {
    const name = production.pathname.slice(1);
    await runOnce(adminUrl(), `drop database ${name} with (force)`);
    await runOnce(adminUrl(), `create database ${name}`);
    await load(production.href);
    expect(await weir(production.href, "restore")).toMatchObject({
      code: 0,
      stdout: expect.stringContaining("1 pending again"),
    });
    await relay(production.href);
  });
});
