/** @module-tag kafka */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it } from "vitest";
import { cacheFolder, fetchKafkaJars } from "../../dev/broker/jars.ts";
import { startKafka } from "../../dev/broker/kafka.ts";
import { untilReady } from "../../dev/process/child.ts";
import { freePort } from "../../dev/process/ports.ts";
import { startWeir, type Weir } from "../support/weir.ts";
import { createClients } from "../support/server/clients.ts";
import { sketch, toMessage } from "../support/server/events.ts";

async function readyz(weir: Weir): Promise<Record<string, unknown>> {
  const response = await fetch(`${weir.baseUrl}/readyz`);
  return (await response.json()) as Record<string, unknown>;
}

it("startup does not wait for Kafka, and the server connects once it is available", async () => {
  const [port, controllerPort] = [await freePort(), await freePort()];
  await using stack = new AsyncDisposableStack();
  const weir = stack.use(await startWeir({ brokers: `127.0.0.1:${port}`, until: "listening" }));
  await expect.poll(async () => (await readyz(weir))["status"]).toBe("partial");
  const report = await readyz(weir);
  expect(report["services"]).toMatchObject({
    "weir.v1.IngestService": {
      ready: false,
      reasons: [expect.stringMatching(/^kafka: (?!.*checked yet).+/)],
    },
    "weir.v1.SearchService": { ready: true },
  });
  const one = await fetch(`${weir.baseUrl}/readyz?service=weir.v1.IngestService`);
  expect(one.status).toBe(503);

  const folder = mkdtempSync(join(tmpdir(), "weir-late-broker-"));
  stack.defer(() => rmSync(folder, { recursive: true, force: true, maxRetries: 5 }));
  const jars = await fetchKafkaJars(cacheFolder(), { say: () => {} });
  const broker = await startKafka({
    jars,
    dataDir: join(folder, "kafka"),
    logDir: folder,
    port,
    controllerPort,
  });
  stack.defer(() => broker.stop());
  await untilReady(weir.server, async () => (await readyz(weir))["status"] === "ready", {
    timeoutMs: 20_000,
  });
  expect((await readyz(weir))["dependencies"]).toMatchObject({
    kafka: { ready: true, note: expect.stringContaining("one replica") as string },
  });
  const { ingest } = createClients(weir.baseUrl, await weir.token());
  expect((await ingest.createEvent({ event: toMessage(sketch()) })).receipt?.position?.offset).toBe(0n);
}, 90_000);
