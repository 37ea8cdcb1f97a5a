/** @module-tag kafka */
import { expect, test } from "vitest";

import { DAY_MS } from "#core/time-units.ts";
import { USES_OPENSEARCH } from "#event-store/installation.ts";
import { migrate } from "#event-store/setup.ts";

import { createWeirClient } from "../../sdk/index.ts";
import { readRows, runCli } from "../support/cli/status.ts";
import { startDeliveryFixture } from "../support/deliveries/fixture.ts";
import { erase, textOf } from "../support/erasures/fixture.ts";
import { ALL_AGREE, auditGroups, readGroupText } from "../support/event-store/row-groups.ts";
import { silentLogger } from "../support/logger.ts";
import { createTestCluster } from "../support/opensearch.ts";
import { openDatabase } from "../support/postgres/fixture.ts";
import { holdBack } from "../support/postgres/hold-back.ts";
import { hasHistory } from "../support/repository.ts";
import { createClients } from "../support/server/clients.ts";
import { logOf, startWeir } from "../support/weir.ts";
import { install, runDoctor } from "./installation.ts";

/** More than one step of the build takes. */
const RECENT = 4_200;
const OLD = 100;

test.runIf(hasHistory())(
  "after an upgrade from 0.14.0, the groups wait for its last process, are built while sums stay right, and shut it out",
  async () => {
    await using cluster = await createTestCluster();
    await using installation = await install("0.14.0", cluster.env);
    const { databaseUrl, env, released } = installation;
    await using old = await startDeliveryFixture({ root: released.root, databaseUrl, env, workers: false });
    const oldWorker = await old.weir.startWorker();
    const meter = await old.pull({}, { filter: "type = none" });
    let sent = 0;
    let total = 0;
    async function send(count: number, ageMs: number): Promise<void> {
      const events = Array.from({ length: count }, (_, at) => ({
        id: `e${sent + at}`,
        time: new Date(Date.now() - ageMs - at).toISOString(),
        subject: `person-${sent + at}.`,
        datacontenttype: "application/json",
        data: '{"units":3}',
      }));
      await meter.publish(...events);
      sent += count;
      total += 3 * count;
    }
    await send(RECENT, 0);
    await send(OLD, 3 * DAY_MS);

    const findings = await runDoctor(installation);
    expect(findings).toContainEqual(expect.objectContaining({ check: "OpenSearch shards" }));
    expect(findings.filter(({ message }) => message.startsWith("The check failed"))).toEqual([]);
    await migrate({ url: databaseUrl, logger: silentLogger });
    await using db = openDatabase(databaseUrl, { settings: USES_OPENSEARCH });
    await using weir = await startWeir({ databaseUrl, env });
    const clients = createClients(weir.baseUrl, await weir.token());
    const client = createWeirClient({ baseUrl: weir.baseUrl, token: await weir.token() });
    async function expectSum(erased: number): Promise<void> {
      const sum = () => client.stats({ filter: `source = "${meter.source}"`, sum: "data.units" });
      await expect.poll(async () => (await sum()).storingBehind).toBe(false);
      expect(await sum()).toMatchObject({ count: sent, sum: String(total - 3 * erased), erased });
    }
    const status = async () => (await readRows(weir))["row groups"];

    // The old worker runs this one.
    await erase(clients, "id = e1");
    const firstWorker = await weir.startWorker();
    await oldWorker.stop();
    // Only the new worker can do these, so it has also tried to begin the groups.
    await send(10, 0);
    await erase(clients, "id = e2");
    await expectSum(2);
    expect(await status()).toMatch(/^ok: not built yet.*an older version is running: a server/);
    expect(await readGroupText(db.pool)).toBe("");
    expect(await auditGroups(clients)).toMatchObject({ building: true, differences: [] });

    {
      await using held = await holdBack(
        db,
        "events.row_group",
        "insert",
        "new.day < now() - interval '2 days'",
      );
      // A worker that has seen the old server would wait a minute for its return.
      await Promise.all([old.weir.server.stop(), firstWorker.stop()]);
      await weir.startWorker();
      await expect.poll(() => held.count()).toBe(1);
      expect(await status()).toMatch(
        /^ok: being built, 9\d % of 4,3\d\d events are done; statistics of events before 2/,
      );
      await expectSum(2);
      await client.publish({
        source: meter.source,
        type: "late",
        time: new Date(Date.now() - DAY_MS),
        data: { units: 3 },
      });
      sent += 1;
      total += 3;
      await expectSum(2);
    }
    await expect.poll(status).toBe("ok: up to date");
    await expectSum(2);
    expect(await auditGroups(clients)).toEqual(ALL_AGREE);
    expect(await runCli(weir, "audit")).toMatchObject({ code: 0 });
    expect(new Set((await readGroupText(db.pool)).match(/person-[123]\./g))).toEqual(new Set(["person-3."]));

    const refused = await old.weir.startWorker();
    expect(await refused.exited).toMatchObject({ code: 1 });
    expect(textOf(logOf(refused))).toContain("too old for the database, which needs 0.15.0 or newer");
    await expect(installation.migrate()).rejects.toThrow(Error);
  },
  240_000,
);
