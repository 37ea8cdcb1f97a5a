/** @module-tag kafka */
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, inject, it } from "vitest";

import { OUTBOX_INSTALL_SQL } from "#core/outbox/install-sql.ts";
import { MINIMUM } from "#postgres/db/version-gate.ts";
import { diagnoseOutboxes } from "#postgres/outbox/diagnose.ts";
import { loadConfig } from "#runtime/config.ts";

import { type Broker, openBroker } from "../support/kafka/broker.ts";
import { silentLogger } from "../support/logger.ts";
import { type Application, createApplication, record } from "../support/outbox/application.ts";
import { PARTITIONS, readEvents, startRelay } from "../support/outbox/relays.ts";
import {
  checkOutReleased,
  isAtLeast,
  libraryFile,
  RELEASES,
  VERSIONS,
} from "../support/programs/released.ts";
import { hasHistory } from "../support/repository.ts";

describe.runIf(hasHistory())("an outbox that an earlier release installed", () => {
  const stack = new AsyncDisposableStack();
  let broker: Broker;
  let previous: string;
  beforeAll(async () => {
    previous = stack.use(await checkOutReleased(RELEASES[MINIMUM.version])).root;
    broker = stack.use(await openBroker());
  });
  afterAll(() => stack.disposeAsync());

  const diagnose = async ({ relayUrl }: Application) => {
    const env = { WEIR_DATABASE_URL: relayUrl, WEIR_OUTBOXES: `shop=${relayUrl}` };
    return (await diagnoseOutboxes(loadConfig(["database", "outbox"], env)))[0]!.status;
  };

  /** Records an event, and lets one version's relay publish it and delete its entry. */
  async function relay(
    shop: Application,
    topic: string,
    id: string,
    version: "current" | "previous",
  ): Promise<void> {
    await record(shop.app, { id, subject: "k" });
    const { createRelay } = await import(join(previous, "workers/outbox/relay.ts"));
    const { openOutboxDatabase } = await import(join(previous, "lib/postgres/outbox/database.ts"));
    const limits = { poolSize: 3, connectTimeoutMs: 5_000, timeoutMs: 20_000 };
    await using db = openOutboxDatabase({ ...limits, id: "shop", url: shop.relayUrl, log: silentLogger });
    const old = version === "previous" && { create: createRelay, db };
    await using _ = startRelay({ broker, topic, url: shop.relayUrl, retentionMs: 20, ...old });
    await expect.poll(async () => (await shop.count("outbox")) + (await shop.count("published"))).toBe(0);
  }

  it.each(VERSIONS.filter((version) => isAtLeast(version, "0.2.0")))(
    "in %s is relayed by this version and by the minimum version, before and after its upgrade",
    async (version) => {
      using released = await checkOutReleased(RELEASES[version]);
      const old = await import(libraryFile(released.root, "core/outbox/install-sql.ts"));
      await using shop = await createApplication(inject("databaseUrl"), old.OUTBOX_INSTALL_SQL);
      const topic = await broker.topic(PARTITIONS);
      await relay(shop, topic, "1", "previous");
      await relay(shop, topic, "2", "current");
      expect(await diagnose(shop)).toBe(old.OUTBOX_INSTALL_SQL === OUTBOX_INSTALL_SQL ? "ok" : "note");
      await shop.owner.query(OUTBOX_INSTALL_SQL);
      expect(await diagnose(shop)).toBe("ok");
      await relay(shop, topic, "3", "current");
      await relay(shop, topic, "4", "previous");
      expect((await readEvents(broker, topic)).map(({ event }) => event.id).join("")).toBe("1234");

      // As after a move. The relay repairs the sequence, although no entry is left.
      await shop.owner.query("alter sequence weir.outbox_seq restart");
      await using _ = startRelay({ broker, topic, url: shop.relayUrl });
      const last = async () =>
        (await shop.owner.query("select last_value::int from weir.outbox_seq")).rows[0].last_value;
      await expect.poll(last).toBeGreaterThan(4);
    },
  );
});
