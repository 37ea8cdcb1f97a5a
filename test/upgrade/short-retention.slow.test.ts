import { expect, test } from "vitest";

import { migrate } from "#event-store/setup.ts";
import { readRuleInForce } from "#postgres/retention/confirmed-rule.ts";

import { silentLogger } from "../support/logger.ts";
import { openDatabase } from "../support/postgres/fixture.ts";
import { queryOnce } from "../support/postgres/query.ts";
import { isAtLeast, VERSIONS } from "../support/programs/released.ts";
import { hasHistory } from "../support/repository.ts";
import { shortRule } from "../support/retention.ts";
import { startWeir } from "../support/weir.ts";
import { install, runDoctor } from "./installation.ts";
import { connect, connectReleased, eventName, idsOf, store } from "./stored/api.ts";
import { eventually } from "./stored/kind.ts";

const SETTINGS = { WEIR_RETENTION_SHORT: "7d", WEIR_RETENTION_SHORT_SOURCES: "/telemetry" };
const CURRENT_PART = "select from consumer.short_part where starts <= now() and now() < ends";
const RECORDED_PLAN = "select from admin.database_size where retention ? 'short'";

test.runIf(hasHistory()).each(VERSIONS.filter((version) => isAtLeast(version, "0.14.0")))(
  "an upgrade from %s passes the doctor, each event keeps its retention, and the confirmed rule still holds",
  async (version) => {
    await using installation = await install(version, SETTINGS);
    const { databaseUrl, env, released } = installation;
    await using old = await startWeir({ root: released.root, databaseUrl, env });
    const oldWorker = await old.startWorker();
    await eventually(() => queryOnce(databaseUrl, CURRENT_PART)).toHaveLength(1);
    const oldApi = await connectReleased(released.root, old.baseUrl, await old.token());
    await store(oldApi, "telemetry", "reading");
    await store(oldApi, "shop", "order");
    await eventually(() => queryOnce(databaseUrl, RECORDED_PLAN)).toHaveLength(1);
    await Promise.all([oldWorker.stop(), old.server.stop()]);

    expect(await runDoctor(installation)).toContainEqual(
      expect.objectContaining({ check: "Disk", status: "ok" }),
    );
    await migrate({ url: databaseUrl, logger: silentLogger });
    await using db = openDatabase(databaseUrl);
    expect(await readRuleInForce(db, shortRule(2, "/telemetry"))).toEqual(shortRule(7, "/telemetry"));
    await using weir = await startWeir({ databaseUrl, env });
    await weir.startWorker();
    const api = connect(weir.baseUrl, await weir.token());
    await store(api, "telemetry", "later");
    expect(await idsOf(api, 'type = "com.example.upgrade"')).toEqual(["later", "order", "reading"]);
    const retentionOf = async (source: string, id: string) =>
      (await api.search.getEventJourney({ name: eventName(source, id) })).retention;
    await expect.poll(() => retentionOf("telemetry", "reading")).toContain("The short retention applies");
    expect(await retentionOf("shop", "order")).toContain("The long retention applies");
  },
  180_000,
);
