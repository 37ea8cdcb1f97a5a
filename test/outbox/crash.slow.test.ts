/** @module-tag kafka */
import { expect, it } from "vitest";

import { createWeirAdminClient } from "../../sdk/admin.ts";
import { createWeirClient, Stage } from "../../sdk/index.ts";
import { queryOnce } from "../support/postgres/query.ts";
import { openBroker } from "../support/kafka/broker.ts";
import { startWeir } from "../support/weir.ts";
import { begin, createApplication, record } from "../support/outbox/application.ts";
import { readEvents } from "../support/outbox/relays.ts";

const PATIENT = { timeout: 40_000 };

it("stores each event once and in order when a worker is killed between publishing and marking", async () => {
  await using shop = await createApplication();
  await using broker = await openBroker();
  await using weir = await startWeir({ env: { WEIR_OUTBOXES: `shop=${shop.relayUrl}` } });
  const connection = { baseUrl: weir.baseUrl, token: await weir.token() };
  const { search } = createWeirClient(connection);
  const idsInLog = async (): Promise<string> =>
    (await readEvents(broker, weir.topic)).map(({ event }) => event.id).join("");
  const names: string[] = [];
  for (const id of "abc") names.push(await record(shop.app, { id, subject: "k" }));

  {
    using blocker = await begin(shop.owner);
    await blocker.query("lock table weir.published in share mode");
    const worker = await weir.startWorker({ WEIR_WORKER_ROLES: "relay" });
    await expect.poll(idsInLog, PATIENT).toBe("abc");
    worker.kill();
    await worker.exited;
    // The marks are sent with their COMMIT, so a session that has received them would finish without its worker.
    await queryOnce(
      shop.relayUrl,
      `select pg_terminate_backend(pid, 30000) from pg_stat_activity
      where datname = current_database() and usename = current_user and pid <> pg_backend_pid()`,
    );
  }
  expect([await shop.count("outbox"), await shop.count("published")]).toEqual([3, 0]);

  const last = await record(shop.app, { id: "d", subject: "k" });
  await weir.startWorker();
  const waited = await search.waitForEvent({ name: last, timeout: { seconds: 40n } }, { timeoutMs: 50_000 });
  expect(waited).toMatchObject({ stage: Stage.STORED });
  expect(await idsInLog()).toBe("abcabcd");
  expect((await search.searchEvents({})).events.map(({ name }) => name).toSorted()).toEqual([...names, last]);
  const { stations } = await search.getEventJourney({ name: names[0]! });
  expect(stations.find(({ station }) => station.case === "duplicate")).toMatchObject({
    station: { value: { differs: false } },
  });
  const { outboxes } = createWeirAdminClient(connection);
  await expect
    .poll(async () => (await outboxes.getOutbox({ name: "outboxes/shop" })).outbox?.pending)
    .toBe(0n);
}, 120_000);
