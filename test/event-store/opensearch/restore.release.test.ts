/** @module-tag kafka */
import { execFile } from "node:child_process";
import { randomBytes, randomUUID } from "node:crypto";
import { mkdtempDisposableSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, expect, inject, test } from "vitest";

import { DAY_MS } from "#core/time-units.ts";
import { USES_OPENSEARCH } from "#event-store/installation.ts";
import { setUpOpenSearch } from "#event-store/opensearch/setup.ts";
import { becomeOriginal } from "#postgres/restores/copies.ts";

import { createWeirClient } from "../../../sdk/index.ts";
import { runCli } from "../../support/cli/status.ts";
import { copyDatabase, createTestDatabase } from "../../support/database.ts";
import { erase, textOf } from "../../support/erasures/fixture.ts";
import { kafkaBrokers } from "../../support/event-log.ts";
import {
  ALL_AGREE,
  areGroupsBuilt,
  auditGroups,
  readGroupText,
} from "../../support/event-store/row-groups.ts";
import { silentLogger } from "../../support/logger.ts";
import { createTestCluster } from "../../support/opensearch.ts";
import { openDatabase } from "../../support/postgres/fixture.ts";
import { createClients } from "../../support/server/clients.ts";
import { deleteTopics } from "../../support/topic.ts";
import { startWeir } from "../../support/weir.ts";

// PostgreSQL is restored to before an erasure. Its row groups then have the erased values, and OpenSearch does not.
// The tests run in order.

/** Each is in one event. Bob's has no payload, so its erasure changes no total that the groups are compared by. */
const NAMES = /alice|bob|carol|dave/g;

const stack = new AsyncDisposableStack();
let env: Readonly<Record<string, string>>;
let erasedList: string;
let original: string;
const backups: string[] = [];

/** Starts a server on a database. */
async function open(databaseUrl: string) {
  await using own = new AsyncDisposableStack();
  const db = own.use(openDatabase(databaseUrl, { settings: USES_OPENSEARCH }));
  const weir = own.use(await startWeir({ databaseUrl, env }));
  const token = await weir.token();
  const client = createWeirClient({ baseUrl: weir.baseUrl, token });
  const owned = own.move();
  return {
    db,
    weir,
    client,
    clients: createClients(weir.baseUrl, token),
    namesInGroups: async () => [...new Set((await readGroupText(db.pool)).match(NAMES))].toSorted(),
    stats: () => client.stats({ filter: "source = /shop", by: ["subject"], sum: "data.units" }),
    [Symbol.asyncDispose]: () => owned.disposeAsync(),
  };
}

type Site = Awaited<ReturnType<typeof open>>;

async function publish({ client }: Site, subject: string, daysAgo: number, units?: number): Promise<void> {
  const time = new Date(Date.now() - daysAgo * DAY_MS);
  await client.publish({ source: "/shop", type: "order", subject, time, ...(units && { data: { units } }) });
}

async function untilSettled(site: Site): Promise<void> {
  await expect.poll(async () => (await site.stats()).storingBehind).toBe(false);
  await expect.poll(() => auditGroups(site.clients)).toEqual(ALL_AGREE);
}

beforeAll(async () => {
  const cluster = stack.use(await createTestCluster());
  const name = randomUUID().slice(0, 8);
  const topics = { WEIR_TOPIC_EVENTS: `test.events.${name}`, WEIR_TOPIC_DEAD_LETTERS: `test.dlq.${name}` };
  stack.defer(() => deleteTopics(kafkaBrokers(), Object.values(topics)));
  env = {
    ...cluster.env,
    ...topics,
    WEIR_KAFKA_BROKERS: kafkaBrokers(),
    WEIR_PERSIST_GROUP: `test.persist.${name}`,
    WEIR_SECRET_KEYS: randomBytes(32).toString("base64"),
  };
  erasedList = join(stack.use(mkdtempDisposableSync(join(tmpdir(), "weir-restore-"))).path, "erased.jsonl");
  const { url } = stack.use(await createTestDatabase());
  await using db = openDatabase(url, { settings: USES_OPENSEARCH });
  await setUpOpenSearch(cluster, db, silentLogger);
  original = url;
});
afterAll(() => stack.disposeAsync());

test("two backups are taken, and then two events are erased and one is added", async () => {
  {
    await using site = await open(original);
    await site.weir.startWorker();
    await publish(site, "alice", 1, 1);
    await publish(site, "bob", 2);
    await publish(site, "carol", 1, 10);
    await untilSettled(site);
    expect(await site.namesInGroups()).toEqual(["alice", "bob", "carol"]);
  }
  for (let made = 0; made < 2; made += 1)
    backups.push(
      stack.use(await copyDatabase(inject("databaseUrl"), new URL(original).pathname.slice(1))).url,
    );

  await using site = await open(original);
  await site.weir.startWorker();
  await publish(site, "dave", 1, 100);
  await erase(site.clients, "subject = alice OR subject = bob");
  writeFileSync(erasedList, (await runCli(site.weir, "erasures", "export")).stdout);
  expect(await site.namesInGroups()).toEqual(["carol", "dave"]);
});

test("after weir restore, no result has an erased value, and the groups are rebuilt without them", async () => {
  const [databaseUrl] = backups as [string];
  const cli = join(process.env["WEIR_TEST_BUNDLE"]!, "weir.mjs");
  // Without the list of erased events, which would erase them from the groups too.
  await promisify(execFile)(process.execPath, [cli, "restore", "--take-over"], {
    env: { ...env, WEIR_DATABASE_URL: databaseUrl },
  });
  await using site = await open(databaseUrl);
  expect(textOf(await site.stats())).not.toMatch(/alice|bob/);

  await site.weir.startWorker();
  await untilSettled(site);
  expect(await site.namesInGroups()).toEqual(["carol", "dave"]);
  expect(await site.stats()).toMatchObject({ count: 4, sum: "110", erased: 2 });
});

test("without weir restore, the audit fails until a worker has found the erased payload, and the list erases the rest", async () => {
  const databaseUrl = backups[1]!;
  {
    // Like a replica that had not received the last commits, it does not know that it is a copy.
    await using db = openDatabase(databaseUrl, { settings: USES_OPENSEARCH });
    await becomeOriginal(db.pool, undefined);
  }
  await using site = await open(databaseUrl);
  expect(await areGroupsBuilt(site.db.pool)).toBe(true);
  expect(await runCli(site.weir, "audit")).toMatchObject({
    code: 1,
    stdout: expect.stringContaining("have other payloads than the documents"),
  });

  await site.weir.startWorker();
  await untilSettled(site);
  expect(await site.namesInGroups()).not.toContain("alice");
  expect(await site.stats()).toMatchObject({ count: 4, sum: "110", complete: false });

  expect(await runCli(site.weir, "erasures", "apply", erasedList, "--yes")).toMatchObject({ code: 0 });
  await expect.poll(site.namesInGroups).toEqual(["carol", "dave"]);
  expect(await site.stats()).toMatchObject({ count: 4, sum: "110", erased: 2 });
});
