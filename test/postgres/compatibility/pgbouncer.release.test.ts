/** @module-tag kafka */
import { describe, expect, it, vi } from "vitest";

import { openBroker } from "../../support/kafka/broker.ts";
import { createApplication, record } from "../../support/outbox/application.ts";
import { PARTITIONS, startRelay } from "../../support/outbox/relays.ts";
import { silentLogger } from "../../support/logger.ts";
import { isSkipped, leftoversIn, startPgBouncer } from "../../support/postgres/pgbouncer.ts";

describe.skipIf(isSkipped)("PgBouncer that shares backends", () => {
  it("serves an outbox, whose relay polls instead of listening and leaves nothing behind", async () => {
    await using shop = await createApplication();
    await using broker = await openBroker();
    await using pooler = await startPgBouncer(shop.relayUrl, {
      pool_mode: "transaction",
      default_pool_size: 1,
    });
    const warn = vi.fn<(message: string, fields?: unknown) => void>();
    const topic = await broker.topic(PARTITIONS);
    await using _ = startRelay({ broker, topic, url: pooler.url, log: { ...silentLogger, warn } });
    await expect.poll(() => warn.mock.calls).toHaveLength(1);
    expect(warn.mock.lastCall).toMatchObject([
      expect.stringContaining("relying on polling"),
      { error: { message: expect.stringContaining("transaction mode") } },
    ]);
    await record(shop.app, { id: "a" });
    await expect.poll(() => shop.count("published")).toBe(1);
    expect(await leftoversIn(pooler.url)).toEqual([]);
  });
});
