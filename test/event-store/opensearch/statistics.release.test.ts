/** @module-tag kafka */
import { afterAll, beforeAll, expect, test } from "vitest";

import { DAY_MS } from "#core/time-units.ts";
import { discardGroups } from "#event-store/index.ts";
import { USES_OPENSEARCH } from "#event-store/installation.ts";
import { setUpOpenSearch } from "#event-store/opensearch/setup.ts";
import { type Database } from "#postgres/db/pool.ts";
import { transaction } from "#postgres/db/tx.ts";

import { type Child } from "../../../dev/process/child.ts";
import { createWeirClient, type StatsQuery, type WeirClient } from "../../../sdk/index.ts";
import { readRows, runCli } from "../../support/cli/status.ts";
import { erase, rewind, until, untilCompleted } from "../../support/erasures/fixture.ts";
import {
  ALL_AGREE,
  areGroupsBuilt,
  auditGroups,
  readGroupText,
} from "../../support/event-store/row-groups.ts";
import { silentLogger } from "../../support/logger.ts";
import { createProxy, openDatabase, type Proxy } from "../../support/postgres/fixture.ts";
import { holdBack } from "../../support/postgres/hold-back.ts";
import { startConfirmedWorker } from "../../support/retention.ts";
import { type Clients, createClients } from "../../support/server/clients.ts";
import { startWeir, type Weir } from "../../support/weir.ts";
import { checkLosses, loseEvents, useOpenSearch } from "./fixture.ts";

// Statistics through a real server and worker. row-groups.slow.test.ts tests the rules of the groups. The tests run in order.

const SLOW = 120_000;

const suite = useOpenSearch();
const stack = new AsyncDisposableStack();
let db: Database;
/** Between the server and the cluster. Workers do not use it. */
let proxy: Proxy;
let weir: Weir;
let worker: Child;
let clients: Clients;
let readers: Readonly<Record<"operator" | "key" | "tenant" | "viewer", WeirClient>>;

const startWorker = (env = {}): Promise<Child> => weir.startWorker({ ...suite.cluster.env, ...env });

beforeAll(async () => {
  db = stack.use(openDatabase(suite.url, { settings: USES_OPENSEARCH }));
  await setUpOpenSearch(suite.cluster, db, silentLogger);
  proxy = stack.use(await createProxy(suite.cluster.config.urls[0]!));
  const env = { ...suite.cluster.env, WEIR_OPENSEARCH_URL: proxy.url };
  weir = stack.use(await startWeir({ databaseUrl: suite.url, env }));
  worker = await startWorker();
  clients = createClients(weir.baseUrl, await weir.token());
  await clients.eventTypes.updateEventType({ eventType: { name: "eventTypes/usage", public: true } });
  const connect = (token: string): WeirClient => createWeirClient({ baseUrl: weir.baseUrl, token });
  const parent = "tenants/acme";
  const key = await runCli(weir, "keys", "create", "billing", "--scope", "events.read:usage");
  readers = {
    operator: connect(await weir.token()),
    key: connect(/weir_ak_\w+/.exec(key.stdout)![0]),
    tenant: connect((await clients.tenants.createTenantToken({ parent })).secret),
    viewer: connect((await clients.tenants.createViewerToken({ parent, filter: "subject = meter" })).secret),
  };
  await until(() => areGroupsBuilt(db.pool));
});
afterAll(() => stack.disposeAsync());

interface Reading {
  readonly id?: string;
  readonly type?: string;
  readonly tenant?: string;
  readonly subject?: string;
  readonly time?: Date;
}

/** By default, every reader can see the event. */
async function publish(
  source: string,
  data: object,
  { tenant = "acme", ...rest }: Reading = {},
): Promise<void> {
  await readers.operator.publish({
    source,
    type: "usage",
    subject: "meter",
    extensions: { tenant },
    data,
    ...rest,
  });
}

const sumOf = (source: string): StatsQuery => ({ filter: `source = "${source}"`, sum: "data.units" });

async function expectEveryReaderToGet(query: StatsQuery, expected: object): Promise<void> {
  const all = Object.entries(readers);
  const results = await Promise.all(all.map(async ([name, reader]) => [name, await reader.stats(query)]));
  expect(Object.fromEntries(results)).toMatchObject(
    Object.fromEntries(all.map(([name]) => [name, expected])),
  );
}

/** Once the groups are built, keeps the server from the cluster until the result is disposed of. */
async function useOnlyGroups(): Promise<AsyncDisposable> {
  await expect.poll(() => areGroupsBuilt(db.pool)).toBe(true);
  await proxy.cut();
  return { [Symbol.asyncDispose]: () => proxy.restore() };
}

async function untilStored(): Promise<void> {
  await expect
    .poll(async () => (await readers.operator.stats({})).storingBehind, { timeout: 60_000 })
    .toBe(false);
}

async function runOnGroup(command: string, ...args: string[]): Promise<void> {
  expect(await runCli(weir, "consumers", command, weir.group, ...args)).toMatchObject({ code: 0 });
}

test("each kind of token sums what it may see, from the groups alone and from the documents alone", async () => {
  await publish("/seen", { units: 1 });
  await publish("/seen", { units: 10 }, { subject: "pump" });
  await publish("/seen", { units: 100 }, { tenant: "globex" });
  await publish("/seen", { units: 1_000 }, { type: "private" });
  await untilStored();
  const sums = async (filter: string) => {
    const results = await Promise.all(
      Object.values(readers).map((each) => each.stats({ filter, sum: "data.units" })),
    );
    return results.map(({ sum, complete }) => complete && sum);
  };
  {
    await using _ = await useOnlyGroups();
    await expect.poll(() => sums('source = "/seen"')).toEqual(["1111", "111", "11", "1"]);
  }
  // The groups have no ids.
  expect(await sums('source = "/seen" id != none')).toEqual(["1111", "111", "11", "1"]);
});

test("the groups tell every token of values that are missing, no numbers, rounded or erased", async () => {
  await publish("/missing", {});
  await publish("/text", { units: "many" });
  await publish("/rounded", { units: "0.12345678901234567890123" });
  await publish("/erased", { units: 1 });
  await publish("/erased", { units: 10 }, { id: "gone" });
  await erase(clients, "id = gone");
  await using _ = await useOnlyGroups();
  await expectEveryReaderToGet(sumOf("/missing"), { complete: false, missing: 1 });
  await expectEveryReaderToGet(sumOf("/text"), { complete: false, notNumbers: 1 });
  await expectEveryReaderToGet(
    { filter: 'source = "/rounded"', percentileOf: "data.units" },
    { complete: false, percentileError: expect.toSatisfy((error: number) => error > 0) },
  );
  const filtered = { ...sumOf("/erased"), filter: 'source = "/erased" data.units > 0' };
  const { viewer, ...others } = readers;
  for (const reader of Object.values(others)) {
    expect(await reader.stats(sumOf("/erased"))).toMatchObject({ sum: "1", complete: false, erased: 1 });
    expect(await reader.stats(filtered)).toMatchObject({ sum: "1", complete: false, possiblyErased: 1 });
    expect(await reader.stats({ filter: 'source = "/erased"' })).toMatchObject({ count: 2, complete: true });
  }
  // An erased event has no subject, so it is no longer the viewer's.
  expect(await viewer.stats(sumOf("/erased"))).toMatchObject({ sum: "1", count: 1 });
});

test("a result is incomplete if its latest event is erased", async () => {
  const query = { filter: 'source = "/erased"', by: ["type"], latest: true };
  for (const reader of [readers.operator, readers.key, readers.tenant])
    expect(await reader.stats(query)).toMatchObject({ count: 2, complete: false });
});

test("every token is told of a dead letter, of waiting events and of skipped ones, until a rewind counts them once", async () => {
  const time = new Date(Date.now() - DAY_MS);
  for (const units of [1, 2]) await publish("/conflict", { units }, { id: "same", time });
  await expectEveryReaderToGet(sumOf("/conflict"), { sum: "1", complete: false, deadLetters: true });

  await publish("/rewound", { units: 1 });
  await untilStored();
  await runOnGroup("pause");
  await publish("/rewound", { units: 10 });
  await expectEveryReaderToGet(sumOf("/rewound"), { sum: "1", complete: false, storingBehind: true });
  await runOnGroup("restart", "--to", "latest", "--yes");
  await publish("/rewound", { units: 100 });
  await untilStored();
  await expectEveryReaderToGet(sumOf("/rewound"), { sum: "101", complete: false, mayBeLost: true });

  await rewind(clients);
  await expectEveryReaderToGet(sumOf("/rewound"), { sum: "111", complete: true });
  await expect.poll(() => auditGroups(clients)).toEqual(ALL_AGREE);
  await using _ = await useOnlyGroups();
  await expectEveryReaderToGet(sumOf("/rewound"), { sum: "111", complete: true });
  expect(await readers.operator.stats(sumOf("/erased"))).toMatchObject({ sum: "1", erased: 1 });
});

/** Kills the worker when `cause` has made it write documents, and it is about to insert a group. Then starts another. */
async function killBeforeGrouping<Result>(cause: () => Promise<Result>): Promise<Result> {
  await using held = await holdBack(db, "events.row_group", "insert", "new.sources like '%/killed%'");
  const result = await cause();
  await expect.poll(() => held.count()).toBeGreaterThan(0);
  worker.kill();
  await worker.exited;
  worker = await startWorker();
  return result;
}

test(
  "a worker is killed between the documents and the groups, of a batch and of an erasure",
  async () => {
    await killBeforeGrouping(async () => {
      await publish("/killed", { units: 1, name: "carol" }, { id: "carol" });
      await publish("/killed", { units: 10, name: "dave" });
    });
    await untilStored();
    await expectEveryReaderToGet(sumOf("/killed"), { sum: "11", complete: true });
    expect(await readGroupText(db.pool)).toContain("carol");

    const request = { filter: "id = carol", reason: "test", dryRun: false };
    const { erasure } = await killBeforeGrouping(() => clients.erasures.startErasure(request));
    await untilCompleted(clients, erasure!.name);
    expect(new Set((await readGroupText(db.pool)).match(/carol|dave/g))).toEqual(new Set(["dave"]));
    await untilStored();
    await expect.poll(() => auditGroups(clients)).toEqual(ALL_AGREE);
    await using _ = await useOnlyGroups();
    expect(await readers.operator.stats(sumOf("/killed"))).toMatchObject({ count: 2, sum: "10", erased: 1 });
  },
  SLOW,
);

test("weir audit says whether the groups agree, differ or are being built, and a worker mends a difference", async () => {
  const ACCOUNTED = "Every offset is accounted for.";
  const audit = async () => {
    const { code, stdout } = await runCli(weir, "audit");
    return [code, ...stdout.split("\n").filter((line) => /row groups|accounted for/.test(line))];
  };
  const agreement = expect.stringMatching(/^The row groups of \d\d events agree with the documents\.$/);
  await publish("/audited", { units: 1 }, { time: new Date(Date.now() - 3 * DAY_MS) });
  await untilStored();
  await worker.stop();
  expect(await audit()).toEqual([0, agreement, ACCOUNTED]);

  await db.pool.query("delete from events.row_group where sources like '%/audited%'");
  expect(await audit()).toEqual([
    1,
    expect.stringMatching(/-events-\S+: the row groups of [\d-]{10} have 0 events, but the index has 1$/),
    expect.stringContaining("The row groups differ from the documents"),
    ACCOUNTED,
  ]);
  expect(JSON.parse((await runCli(weir, "audit", "--json")).stdout)).toMatchObject({
    rowGroups: { differences: [{ documentEvents: 1, groupedEvents: 0 }], building: false },
  });
  worker = await startWorker();
  await expect.poll(audit).toEqual([0, agreement, ACCOUNTED]);
  await expectEveryReaderToGet(sumOf("/audited"), { sum: "1", complete: true });

  await worker.stop();
  await transaction(db, discardGroups);
  expect(await audit()).toEqual([
    0,
    expect.stringContaining("still being built: see weir status"),
    ACCOUNTED,
  ]);
  expect((await readRows(weir))["row groups"]).toMatch(/^ok: not built yet/);
  await expectEveryReaderToGet(sumOf("/audited"), { sum: "1", complete: true });
  worker = await startWorker();
  await expect.poll(audit).toEqual([0, agreement, ACCOUNTED]);
});

test("every token is told of lost documents, and of expired ones, which leave the groups", async () => {
  await publish("/lost", { units: 1 }, { id: "lost" });
  await publish("/expired", { units: 1, name: "erin" }, { time: new Date(Date.now() - 80 * DAY_MS) });
  await publish("/expired", { units: 10 });
  await untilStored();
  await loseEvents(suite.cluster, "lost");
  await checkLosses(suite.cluster, db);
  await expectEveryReaderToGet(sumOf("/lost"), { complete: false, mayBeLost: true });
  await runCli(weir, "audit", "--acknowledge-loss");
  await expectEveryReaderToGet(sumOf("/lost"), { sum: "0", complete: true });

  expect(await readGroupText(db.pool)).toContain("erin");
  const retention = {
    WEIR_WORKER_ROLES: "maintain",
    WEIR_RETENTION: "7d",
    WEIR_RETENTION_DROP: "true",
    WEIR_RETENTION_GRACE: "0s",
  };
  await startConfirmedWorker(weir, { ...suite.cluster.env, ...retention });
  await expect.poll(() => readGroupText(db.pool)).not.toContain("erin");
  await expectEveryReaderToGet(sumOf("/expired"), {
    sum: "10",
    complete: false,
    keptSince: expect.any(Date),
  });
});
