/** @module-tag kafka */
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, inject, it } from "vitest";

import { OUTBOX_INSTALL_SQL, outboxUninstallSql } from "#core/outbox/install-sql.ts";
import { diagnoseOutboxes } from "#postgres/outbox/diagnose.ts";
import { loadConfig } from "#runtime/config.ts";

import { runInProcess } from "../support/cli/command.ts";
import { type Broker, openBroker } from "../support/kafka/broker.ts";
import { hasHistory } from "../support/repository.ts";
import { checkOutReleased, RELEASES, libraryFile } from "../support/programs/released.ts";
import {
  type Application,
  begin,
  createApplication,
  noticesOf,
  record,
  untilRetryingLock,
} from "../support/outbox/application.ts";
import { PARTITIONS, readEvents, startRelay, type TestRelayOptions } from "../support/outbox/relays.ts";

const stack = new AsyncDisposableStack();
let broker: Broker;
let releasedSql: string;
let releasedRelay: NonNullable<TestRelayOptions["create"]>;
beforeAll(async () => {
  const { root } = stack.use(await checkOutReleased(RELEASES["0.2.0"]));
  releasedSql = (await import(libraryFile(root, "core/outbox/install-sql.ts"))).OUTBOX_INSTALL_SQL;
  releasedRelay = (await import(join(root, "workers/outbox/relay.ts"))).createRelay;
  broker = stack.use(await openBroker());
});
afterAll(() => stack.disposeAsync());

const installReleased = (): Promise<Application> => createApplication(inject("databaseUrl"), releasedSql);
const diagnose = async ({ relayUrl }: Application) =>
  (
    await diagnoseOutboxes(
      loadConfig(["database", "outbox"], { WEIR_DATABASE_URL: relayUrl, WEIR_OUTBOXES: `shop=${relayUrl}` }),
    )
  )[0];

it.runIf(hasHistory())(
  "upgrades with pending entries while writers and both versions' relays run, and loses or reorders nothing",
  async () => {
    await using shop = await installReleased();
    const topic = await broker.topic(PARTITIONS);
    await shop.owner.query(`create table counters (id int primary key, n int default 0);
    create table days (id int primary key, n int default 0) partition by list (id); create table rest partition of days default;
    select weir.watch_table('counters', '/counters', 'c'), weir.watch_table('days', '/days', 'd');
    insert into counters values (1), (2); insert into days values (1), (2)`);
    await shop.superuser.query("create publication everything for all tables");
    using open = await begin(shop.owner);
    await open.query("insert into days values (3)");
    const upgrading = runInProcess(["outbox", "install", shop.ownerUrl]);
    await untilRetryingLock(shop);

    await using _new = startRelay({ broker, topic, url: shop.relayUrl });
    await using _old = startRelay({ broker, topic, url: shop.relayUrl, create: releasedRelay });
    const counts = [0, 0];
    const write = async (id: number): Promise<void> => {
      await shop.owner.query(
        `update counters set n = n + 1 where id = ${id}; update days set n = n + 1 where id = ${id}`,
      );
      counts[id - 1]! += 1;
    };
    let stopAt = 5_000;
    const writers = [1, 2].map(async (id) => {
      while (counts[id - 1]! < stopAt) await write(id);
    });
    await expect.poll(() => shop.count("published")).toBeGreaterThan(10);
    await open.query("commit");
    expect(await upgrading).toMatchObject({ code: 0, stderr: "" });
    stopAt = Math.max(...counts) + 20;
    await Promise.all(writers);

    await expect.poll(() => shop.count("published")).toBe(5 + 4 * stopAt);
    const events = (await readEvents(broker, topic)).map(({ event }) => event);
    for (const key of ["/counters 1", "/counters 2", "/days 1", "/days 2"]) {
      const own = events.filter(({ source, subject }) => `${source} ${subject}` === key);
      const values = own.map(({ data }) => JSON.parse(Buffer.from(data!.bytes).toString()).new.n);
      expect(values).toEqual(Array.from({ length: stopAt + 1 }, (_, n) => n));
      expect([own[0]!.extensions.has("txid"), own.at(-1)!.extensions.has("txid")]).toEqual([false, true]);
    }
  },
);

it.runIf(hasHistory())(
  "relays the old schema, also with a sequence that is behind, and doctor asks for the upgrade",
  async () => {
    await using shop = await installReleased();
    const topic = await broker.topic(PARTITIONS);
    await using _ = startRelay({ broker, topic, url: shop.relayUrl });
    for (const count of [1, 2, 3]) {
      await shop.owner.query("alter sequence weir.outbox_seq restart");
      await record(shop.app, { id: String(count) });
      await expect.poll(() => shop.count("published")).toBe(count);
    }
    expect(await diagnose(shop)).toMatchObject({
      status: "note",
      remedy: expect.stringContaining("weir -- outbox install"),
    });
    await shop.owner.query(outboxUninstallSql());
    expect((await shop.owner.query("select from pg_namespace where nspname = 'weir'")).rowCount).toBe(0);
  },
);

describe.runIf(hasHistory())("after an upgrade", () => {
  let shop: Application;
  let warnings: string[];
  let recorders: unknown[];
  const listRecorders = async (): Promise<unknown[]> =>
    (
      await shop.superuser.query(`select proname, proacl::text from pg_proc
        where proname in ('record_event', 'record_event_bytes', 'record_change') order by 1`)
    ).rows;
  const numbered = (table: string): string => `create table ${table} (id int primary key, n int, mood mood);
    create trigger number after insert on ${table} for each row execute function number();`;

  beforeAll(async () => {
    shop = stack.use(await installReleased());
    const { owner, other, otherRole, ownerRole } = shop;
    await other.query(`create type mood as enum ('calm');
      create function mood_json(mood) returns json language plpgsql as
        $$ begin raise notice '%', current_user; return '1'; end $$;
      create cast (mood as json) with function mood_json(mood);
      create function number() returns trigger language plpgsql as
        $$ begin execute format('update %I set n = 1', tg_table_name); return null; end $$;
      ${numbered("granted")} ${numbered("revoked")} create table paused (id int primary key);
      create table days (id int primary key) partition by list (id);
      grant trigger on granted, revoked, paused, days to ${ownerRole}`);
    await owner.query(`select weir.set_notify(false), weir.watch_table(name::regclass, '/shop', name)
      from unnest('{granted,revoked,paused,days}'::text[]) name;
      alter default privileges revoke execute on functions from public;
      alter default privileges grant execute on functions to ${otherRole}`);
    await other.query(
      `revoke trigger on revoked from ${ownerRole}; alter table paused disable trigger weir_watch`,
    );
    recorders = await listRecorders();
    // As after a schema-only load.
    await owner.query("delete from weir.outbox_version");
    warnings = await noticesOf(owner, OUTBOX_INSTALL_SQL);
  });

  it("lets the same roles record events, and rejects the old installer", async () => {
    expect(await listRecorders()).toEqual(recorders);
    await expect(shop.owner.query(releasedSql)).rejects.toThrow("newer than this installer");
  });

  it.each([
    ["granted", 1, true],
    ["revoked", "calm", false],
  ])("the watch of the table %s has the fixes for order and rights", async (table, mood, runsCast) => {
    const roles = await noticesOf(shop.other, `insert into ${table} values (1, 0, 'calm')`);
    expect(new Set(roles)).toEqual(new Set(runsCast ? [shop.otherRole] : []));
    expect((await shop.takeEntries()).map(({ data }) => data.new)).toEqual(
      [0, 1].map((n) => ({ id: 1, n, mood })),
    );
  });

  it("lets a table's owner add a partition", async () => {
    await shop.other.query("create table rest partition of days default; insert into days values (1)");
    expect(await shop.takeEntries()).toMatchObject([{ type: "days.created" }]);
  });

  it("has left a disabled trigger disabled, and reports the triggers that it did not replace", async () => {
    await shop.other.query("insert into paused values (1)");
    expect(await shop.takeEntries()).toEqual([]);
    expect(warnings.toSorted()).toEqual([
      expect.stringContaining("public.paused"),
      expect.stringContaining("public.revoked"),
    ]);
    expect(await diagnose(shop)).toMatchObject({
      status: "note",
      message: expect.stringMatching(/public\.paused.*1 more/),
    });
  });

  it("keeps NOTIFY off until it is turned on", async () => {
    const state = async () =>
      (await shop.owner.query("select tgenabled from pg_trigger where tgname = 'notify_relays'")).rows;
    expect(await state()).toEqual([{ tgenabled: "D" }]);
    await shop.owner.query("select weir.set_notify(true)");
    expect(await state()).toEqual([{ tgenabled: "O" }]);
  });
});

it.runIf(hasHistory())(
  "gives the new functions and tables to the outbox's owner when a superuser upgrades",
  async () => {
    await using shop = await installReleased();
    await shop.superuser.query(OUTBOX_INSTALL_SQL);
    const { rows } = await shop.owner.query(
      `select proowner::regrole::text as owner from pg_proc where pronamespace = 'weir'::regnamespace
    union select relowner::regrole::text from pg_class where relnamespace = 'weir'::regnamespace`,
    );
    expect(rows).toEqual([{ owner: shop.ownerRole }]);
  },
);
