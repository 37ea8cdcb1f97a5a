import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";

import { fullKeyOf } from "#core/store/writer.ts";
import { ALL_EVENTS } from "#core/tenants/visibility.ts";
import { checkStore } from "#event-store/diagnose.ts";
import { USES_OPENSEARCH } from "#event-store/installation.ts";
import { openCluster } from "#event-store/opensearch/cluster.ts";
import { createOpenSearchMaintenance, createOpenSearchStore } from "#event-store/opensearch/index.ts";
import { readAliases } from "#event-store/opensearch/indices.ts";
import { setUpOpenSearch } from "#event-store/opensearch/setup.ts";
import { transaction } from "#postgres/db/tx.ts";
import { createTelemetry } from "#runtime/telemetry.ts";

import { openDatabase, sketchEvent } from "../../support/postgres/fixture.ts";
import { silentLogger } from "../../support/logger.ts";
import { makeDistinct, useOpenSearch } from "./fixture.ts";
import { LOGIN, startSecuredNode } from "./secured/node.ts";

const suite = useOpenSearch();
const PAGE = readFileSync(join(import.meta.dirname, "../../../docs/operating/opensearch.md"), "utf8");

test("the documented role allows everything that Weir does, and nothing on other indices", async () => {
  await using node = await startSecuredNode(/```yaml\n(weir:[^`]+)```/.exec(PAGE)![1]!);
  await using cluster = await openCluster({
    ...suite.cluster.config,
    ...LOGIN,
    urls: [node.url],
    indexPrefix: "weir",
  });
  await using db = openDatabase(suite.url, { settings: USES_OPENSEARCH });
  const { signal } = new AbortController();
  await setUpOpenSearch(cluster, db, silentLogger);
  await makeDistinct(db);
  await setUpOpenSearch(cluster, db, silentLogger, { takeOver: true });

  const store = createOpenSearchStore(cluster, db);
  const times = [new Date().toISOString(), "2020-01-01T00:00:00Z", "2001-01-01T00:00:00Z"];
  const events = times.map((time, at) => sketchEvent({ offset: BigInt(at), time }));
  const write = async () => transaction(db, await store.write([{ events, logSince: "-infinity" }]));
  expect(await write()).toMatchObject([{ written: events }]);
  expect(await write()).toMatchObject([{ written: [] }]);
  const all = {
    visibility: ALL_EVENTS,
    filter: undefined,
    now: Date.now(),
    order: "time",
    after: undefined,
  } as const;
  expect((await store.page({ ...all, size: 9 })).events).toHaveLength(3);
  expect((await store.facets({ ...all, fields: ["type", "subject"], values: 1 })).value).toHaveLength(2);
  expect(await store.get({ ...events[0]!.event, time: undefined }, ALL_EVENTS)).toBeDefined();
  await transaction(db, (tx) => store.erase(tx, [{ ...fullKeyOf(events[0]!), eraseTime: Date.now() }]));

  const telemetry = createTelemetry(silentLogger);
  const maintenance = createOpenSearchMaintenance({ cluster, db, telemetry, log: silentLogger });
  for (const task of maintenance.tasks) await task.run(new Date(), signal);
  const before = (await readAliases(cluster)).size;
  for (const [at, period] of (await maintenance.listExpired(new Date("2025-01-01"))).entries())
    await maintenance.remove(
      period,
      { drop: at === 0, preserve: async () => {}, catchUp: async () => {} },
      signal,
    );
  expect((await readAliases(cluster)).size).toBe(before - 2);
  expect(await store.usage()).toMatchObject({ detached: { count: 1 } });

  const findings = await checkStore({
    database: { url: suite.url } as never,
    opensearch: { cluster: cluster.config },
  });
  expect(findings.filter(({ status }) => status === "problem")).toEqual([]);
  await expect(cluster.request({ method: "PUT", path: "/other" })).rejects.toThrow("security_exception");
}, 600_000);
