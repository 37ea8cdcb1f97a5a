/** @module-tag kafka */
import { createRouterTransport, createClient } from "@connectrpc/connect";
import { expect, test } from "vitest";

import { createEventStore } from "#event-store/postgres/index.ts";
import { AccountingService } from "#gen/weir/admin/v1/accounting_pb.ts";

import { createAccountingService } from "../../server/accounting/service.ts";
import { createReconcile } from "../../workers/dead-letters/reconcile.ts";
import { rowRetentionTasks } from "../../workers/maintain/row-retention.ts";
import { runInProcess } from "../support/cli/command.ts";
import { openBroker } from "../support/kafka/broker.ts";
import { openDatabase } from "../support/postgres/fixture.ts";
import { publish, sql, usePoisoned } from "../support/server/poison.ts";
import { storeMaintenance } from "../support/persist.ts";

const suite = usePoisoned(() => ({ env: { WEIR_WORKER_ROLES: "persist" } }));
const soon = { timeout: 30_000, interval: 100 };
const NEVER = new AbortController().signal;

const column = async (query: string): Promise<string[]> =>
  (await sql<object>(suite.weir, query)).map((row) => String(Object.values(row)[0]));
const letters = () => column('select id from consumer.dead_letter order by partition, "offset"');
const skips = () => column("select to_offset from consumer.skip order by 1");

test("retention removes only expired rows that nothing needs, so the audit and the journey stay correct", async () => {
  const { weir, clients, group } = suite;
  const token = await weir.token();
  const cli = (...args: string[]) => runInProcess([...args, "--url", weir.baseUrl, "--token", token]);
  await using broker = await openBroker();
  await using db = openDatabase(weir.databaseUrl);
  const { admin, telemetry, log } = broker;
  const topics = { events: weir.topic, deadLetters: weir.deadLetterTopic };
  async function retain(): Promise<void> {
    const age = { months: 0, days: 30 };
    const tasks = rowRetentionTasks({
      db,
      store: storeMaintenance(db),
      admin,
      telemetry,
      topics,
      accounting: age,
      auditLog: age,
    });
    for (const task of tasks) await task.run(new Date(), NEVER);
  }

  const ids = ["dismissed", "replayed", "unresolved", "recent", "logged"];
  await publish(
    weir,
    ids.map((id) => ({ value: Buffer.from(JSON.stringify({ id, source: "/old" })) })),
  );
  await suite.untilListed(5);
  await clients.deadLetters.replayDeadLetters({ names: [suite.nameOf(1)], dryRun: false });
  await suite.untilListed(6);
  await clients.deadLetters.resolveDeadLetters({ filter: "id != unresolved", dryRun: false });
  await sql(
    weir,
    `update consumer.dead_letter set time = time - interval '40 days', recorded_at = recorded_at - interval '40 days',
       replayed_at = replayed_at - interval '40 days',
       resolved_at = resolved_at - case when id = 'recent' then interval '20 days' else interval '40 days' end;
     update consumer.replay set replayed_at = replayed_at - interval '40 days';
     update admin.audit_entry set time = time - interval '40 days' where method like '%ReplayDeadLetters'`,
  );
  // Two skips below the log start, and one that is not.
  await sql(
    weir,
    `insert into consumer.skip (group_id, topic, partition, from_offset, to_offset, kind, recorded_at)
     values ($1, $2, 0, -10, 0, 'LOST', now() - interval '40 days'), ($1, $2, 0, -20, -10, 'LOST', now()),
       ($1, $2, 1, 0, 1, 'RESTART', now() - interval '40 days')`,
    [group, weir.topic],
  );
  expect((await cli("where", "/old", "nothing")).stderr).not.toContain("Retention");

  await retain();
  expect(await column("select method from admin.audit_entry")).toEqual([
    expect.stringMatching(/ResolveDeadLetters$/),
  ]);
  expect(await skips()).toEqual(["-10", "1"]);
  expect(await letters()).toHaveLength(6);

  const earlier = await admin.logRanges(weir.topic);
  await broker.deleteRecords(weir.topic, 0, 4n);
  await retain();
  expect(
    await letters(),
    "Reconciliation would restore rows that are still in the dead-letter topic.",
  ).toHaveLength(6);

  for (const [partition, { end }] of await admin.logRanges(weir.deadLetterTopic))
    await broker.deleteRecords(weir.deadLetterTopic, partition, end);
  await retain();
  const owner = { group, topic: weir.topic };
  await createReconcile({ db, admin, letters: { name: weir.deadLetterTopic }, owner, telemetry, log })(
    new Date(),
    NEVER,
  );
  expect(await letters()).toEqual(["unresolved", "recent", "logged", "replayed"]);
  expect(await column("select to_offset from consumer.replay")).toEqual(["5"]);
  // The recent skip of lost records is a loss, so the audit passes only once that is acknowledged.
  expect(await cli("audit", "--acknowledge-loss")).toMatchObject({ code: 0 });
  expect(await cli("where", "/old", "replayed")).toMatchObject({ code: 0 });
  expect(await cli("where", "/old", "dismissed")).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(
      /Retention has removed resolved dead letters or skips from \d{4}-\d\d-\d\d and earlier/,
    ) as string,
  });

  // An audit that read the log start just before Kafka and retention deleted anything.
  const stale = [earlier];
  const service = createAccountingService({
    persist: owner,
    readDatabase: db,
    adminDatabase: db,
    adminLimiter: ({ signal }, work) => work(signal),
    storeOn: createEventStore,
    schema: { behind: undefined },
    eventLog: {
      name: "Kafka",
      admin: {
        logRanges: async (topic) => stale.pop() ?? admin.logRanges(topic),
        hasTopic: (topic) => admin.hasTopic(topic),
        readFrom: (...args) => admin.readFrom(...args),
      },
    },
  });
  const transport = createRouterTransport((router) => router.service(AccountingService, service));
  const audited = [];
  for await (const partition of createClient(AccountingService, transport).auditLog({}))
    audited.push(partition);
  expect(audited[0]).toMatchObject({ partition: 0, logStart: 4n, deadLetters: 2n, unaccounted: 0n });

  await broker.deleteRecords(weir.topic, 0, 6n);
  await weir.startWorker({ WEIR_WORKER_ROLES: "maintain", WEIR_RETENTION_ACCOUNTING: "30d" });
  await expect.poll(() => column("select to_offset from consumer.replay"), soon).toEqual([]);
  expect(await letters()).toEqual(["unresolved", "recent"]);
  expect(await cli("audit")).toMatchObject({ code: 0 });
}, 90_000);
