/** @module-tag kafka */
import { expect, it } from "vitest";

import { outboxUninstallSql } from "#core/outbox/install-sql.ts";
import { migrate } from "#event-store/setup.ts";
import { probe } from "#postgres/db/health/probe.ts";

import { openBroker } from "../../support/kafka/broker.ts";
import { AS_WATCHED, createApplication, record } from "../../support/outbox/application.ts";
import { PARTITIONS, readEvents, startRelay } from "../../support/outbox/relays.ts";
import { silentLogger } from "../../support/logger.ts";
import { openDatabase } from "../../support/postgres/fixture.ts";
import { diagnose } from "../../support/postgres/diagnose.ts";
import { startOtherServer } from "../../support/postgres/other-server.ts";
import { listSchemas, queryOnce, unusualDefaultsOf } from "../../support/postgres/owned-database.ts";
import { describeVersion, SLOW_MS } from "./supported-version.suite.ts";

describeVersion(17);
describeVersion(19);

it("advises a minor upgrade of PostgreSQL 17.10, and still runs on it", { timeout: SLOW_MS }, async () => {
  await using server = await startOtherServer(17, "17.10.0-beta.17");
  await migrate({ url: server.url, logger: silentLogger });
  expect((await diagnose(server.url))["PostgreSQL version"]).toMatchObject({
    status: "note",
    message: "PostgreSQL 17.10 is supported, but has known vulnerabilities.",
    remedy: expect.stringMatching(/^Install the newest minor release, at least 17\.\d+\./),
  });
});

it("rejects PostgreSQL 15 before changing anything", { timeout: SLOW_MS }, async () => {
  await using server = await startOtherServer(15);
  const reason = "PostgreSQL 15 is not supported. Use PostgreSQL 16 or newer.";
  await expect(migrate({ url: server.url, logger: silentLogger })).rejects.toMatchObject({
    name: "MigrationError",
    message: reason,
  });
  await using db = openDatabase(server.url);
  await expect.poll(async () => (await probe(db))?.text).toContain(reason);
  expect((await diagnose(server.url))["PostgreSQL version"]).toMatchObject({ status: "problem" });
  expect(await listSchemas(server.url)).toEqual([]);
});

it.for([14, 19] as const)(
  "relays an outbox from PostgreSQL %d with unusual defaults",
  { timeout: SLOW_MS },
  async (version) => {
    await using server = await startOtherServer(version);
    // The fixture's own idle connections must stay open.
    for (const [name, value] of Object.entries({ ...unusualDefaultsOf(version), idle_session_timeout: "0" }))
      await queryOnce(server.url, `alter role all set ${name} = '${value}'`);
    await using shop = await createApplication(server.url);
    await using broker = await openBroker();
    const topic = await broker.topic(PARTITIONS);
    await shop.owner.query(`create table public.orders (id text primary key);
    select weir.watch_table('public.orders', '/shop', 'order'); insert into public.orders values ('grün')`);
    await record(shop.app, { id: "a", subject: "grün", time: "2026-02-03T04:05:06.789Z" });
    await record(shop.app, { id: "invalid", extensions: { ...AS_WATCHED, "Not-A-Name": "x" } });
    {
      await using _ = startRelay({ broker, topic, url: shop.relayUrl });
      // The third event reports the poisoned entry.
      await expect.poll(() => Promise.all([shop.count("published"), shop.count("poisoned")])).toEqual([3, 1]);
    }
    const [changed, recorded] = (await readEvents(broker, topic))
      .map(({ event }) => event)
      .filter(({ source }) => source === "/shop");
    expect(changed).toMatchObject({ type: "order.created", subject: "grün" });
    expect(JSON.parse(Buffer.from(changed!.data!.bytes).toString())).toEqual({
      old: null,
      new: { id: "grün" },
    });
    expect(recorded).toMatchObject({ id: "a", time: { text: "2026-02-03T04:05:06.789Z" } });
    await shop.owner.query(`create table public.days (id int primary key, n int) partition by list (id);
    select weir.watch_table('public.days', '/shop', 'day'); create table public.rest partition of public.days default;
    create function public.number() returns trigger language plpgsql as 'begin update public.days set n = 1; return null; end';
    create trigger number after insert on public.days for each row execute function public.number();
    insert into public.days values (1); select weir.snapshot_table('public.days');
    alter table public.rest disable trigger weir_convert; delete from public.days`);
    expect(await shop.takeEntries()).toMatchObject(
      ["created", "updated", "snapshot", "deleted"].map((kind) => ({ type: `day.${kind}`, subject: "1" })),
    );
    await shop.owner.query(outboxUninstallSql({ force: true }));
    expect(await listSchemas(shop.ownerUrl)).toEqual([]);
  },
);
