/** @module-tag kafka */
import { expect, it } from "vitest";

import { migrate } from "#event-store/setup.ts";

import { untilCompleted } from "../support/erasures/fixture.ts";
import { openBroker } from "../support/kafka/broker.ts";
import { silentLogger } from "../support/logger.ts";
import { CURRENT } from "../support/programs/released.ts";
import { hasHistory } from "../support/repository.ts";
import { createClients } from "../support/server/clients.ts";
import { publish, sql } from "../support/server/poison.ts";
import { startWeir } from "../support/weir.ts";
import { install } from "./installation.ts";

it.runIf(hasHistory())(
  "the dead letters that 0.12.0 writes to Kafka get copies, and its erasure does not pass over them",
  async () => {
    await using installation = await install("0.12.0");
    const { released, databaseUrl, env, topic } = installation;
    await using old = await startWeir({ root: released.root, databaseUrl, env, workers: true });
    const clients = createClients(old.baseUrl, await old.token());
    const count = async (from: string): Promise<number> => (await sql(old, `select from ${from}`)).length;
    const poison = (name: string) =>
      publish(old, [{ value: Buffer.from(`${"x".repeat(600)} ${name}@example.com`) }], topic);
    await poison("before");
    await expect.poll(() => count("consumer.dead_letter")).toBe(1);
    await migrate({ url: databaseUrl, logger: silentLogger });
    await poison("during");
    await expect.poll(() => count("consumer.dead_letter")).toBe(2);

    const startCurrent = () => old.startWorker({ WEIR_WORKER_ROLES: "maintain" }, CURRENT);
    const copying = await startCurrent();
    await expect.poll(() => count("event_log.dead_letter_copy")).toBe(2);
    await copying.stop();
    await using broker = await openBroker();
    const { letterTopic } = await clients.deadLetters.getDeadLetterDepth({});
    await broker.deleteRecords(letterTopic, 0, 2n);

    const request = { containing: { text: "before@example.com" }, reason: "asked", dryRun: false };
    const { name } = (await clients.erasures.startErasure(request)).erasure!;
    await expect
      .poll(async () => (await clients.erasures.getErasure({ name })).erasure!.error)
      .toContain("cannot search the copies");
    await startCurrent();
    expect((await untilCompleted(clients, name)).counts).toMatchObject({ deadLetters: 1n });
    expect(await count("event_log.dead_letter_copy")).toBe(1);
  },
  180_000,
);
