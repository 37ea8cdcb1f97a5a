import { eq, sql } from "drizzle-orm";
import { boolean, pgTable, text } from "drizzle-orm/pg-core";
import { beforeEach, expect, test } from "vitest";

import { type ClaimOptions, createLeases, fromNow, type Lease, leaseColumns } from "#postgres/db/lease.ts";
import { orm } from "#postgres/db/orm.ts";
import { transaction } from "#postgres/db/tx.ts";

import { useDatabase } from "../../support/postgres/fixture.ts";

const suite = useDatabase();

const jobs = pgTable("job", { id: text().primaryKey(), done: boolean().notNull(), ...leaseColumns() });
const leases = createLeases(jobs, eq(jobs.done, false));
const LEASE_MS = 600_000;

beforeEach(async () => {
  await suite.db.pool.query(`
    drop table if exists job;
    create table job (
      id text primary key, done bool not null default false, owner text, epoch bigint not null default 0, lease_until timestamptz
    );
    insert into job (id) values ('c'), ('b'), ('a')`);
});

async function claim(owner: string, options: Partial<ClaimOptions> = {}): Promise<Lease[]> {
  const rows = await leases
    .claim(suite.db.pool, { owner, leaseMs: LEASE_MS, limit: 10, orderBy: [jobs.id], ...options })
    .returning({ id: jobs.id, epoch: jobs.epoch });
  return rows.toSorted((a, b) => a.id.localeCompare(b.id));
}

function renew(held: readonly Lease[]): Promise<{ id: string }[]> {
  return leases.renew(suite.db.pool, held, LEASE_MS).returning({ id: jobs.id });
}

async function expireAll(): Promise<void> {
  await orm(suite.db.pool)
    .update(jobs)
    .set({ leaseUntil: fromNow(-1_000) });
}

test("a claim takes free rows that match, in order, up to the limit", async () => {
  expect(await claim("one", { limit: 1 })).toEqual([{ id: "a", epoch: 1n }]);
  expect(await claim("two", { where: sql`${jobs.id} <> 'b'` })).toEqual([{ id: "c", epoch: 1n }]);
  expect(await claim("one")).toEqual([{ id: "b", epoch: 1n }]);
  expect(await claim("two")).toEqual([]);
  expect(await claim("two", { reclaimOwn: true })).toEqual([{ id: "c", epoch: 2n }]);
});

test("concurrent claims never share a row", async () => {
  const claimed = await Promise.all(["w", "x", "y", "z"].map((owner) => claim(owner, { limit: 2 })));
  expect(claimed.flatMap((rows) => rows.map(({ id }) => id)).toSorted()).toEqual(["a", "b", "c"]);
});

test("an expired lease can be renewed until another owner claims the row, and is fenced from then on", async () => {
  const held = await claim("one");
  await expireAll();
  const taken = await claim("two", { limit: 2 });
  expect(await renew(held)).toEqual([{ id: "c" }]);
  expect(await claim("two")).toEqual([]);
  expect(await transaction(suite.db, (tx) => leases.lock(tx, held[0]!))).toBe(false);
  await leases.release(suite.db.pool, held);
  expect(await renew(taken)).toHaveLength(2);
});

test("a lease that outlasts a fresh one counts as expired, because the clock went back", async () => {
  await claim("one", { leaseMs: 10 * LEASE_MS });
  expect(await claim("two")).toHaveLength(3);
});

test("a released lease cannot be renewed, and its row can be claimed at once", async () => {
  const released = (await claim("one")).slice(0, 1);
  await leases.release(suite.db.pool, released);
  expect(await renew(released)).toEqual([]);
  expect(await claim("two")).toEqual([{ id: "a", epoch: 2n }]);
});

test("an empty list of leases matches no row", async () => {
  await claim("one");
  expect(await renew([])).toEqual([]);
});

test("an inactive row is neither held nor claimed", async () => {
  const held = await claim("one");
  await orm(suite.db.pool)
    .update(jobs)
    .set({ done: true })
    .where(leases.fence(...held));
  await expireAll();
  expect(await renew(held)).toEqual([]);
  expect(await claim("two")).toEqual([]);
});

test("a locked lease is not taken over before its transaction ends, even if it has expired", async () => {
  const [first] = await claim("one");
  await expireAll();
  await transaction(suite.db, async (tx) => {
    expect(await leases.lock(tx, first!)).toBe(true);
    expect(await claim("two")).toMatchObject([{ id: "b" }, { id: "c" }]);
  });
  expect(await claim("two")).toEqual([{ id: "a", epoch: 2n }]);
});
