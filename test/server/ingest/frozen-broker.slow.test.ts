/** @module-tag kafka */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Code } from "@connectrpc/connect";
import { afterAll, beforeAll, describe, expect, test } from "vitest";

import { type Child, untilReady } from "../../../dev/process/child.ts";
import { cacheFolder, fetchKafkaJars } from "../../../dev/broker/jars.ts";
import { startKafka } from "../../../dev/broker/kafka.ts";
import { freePort } from "../../../dev/process/ports.ts";
import { readTopic } from "../../support/topic.ts";
import { startWeir, type Weir } from "../../support/weir.ts";
import {
  createClients,
  httpRejectionOf,
  rejectionOf,
  statusRejectionOf,
} from "../../support/server/clients.ts";
import { sketch, toMessage } from "../../support/server/events.ts";
import { post } from "./post.ts";

describe("with a broker that stops responding", () => {
  let broker: Child;
  let weir: Weir;
  let token: string;
  const stack = new AsyncDisposableStack();
  beforeAll(async () => {
    const folder = mkdtempSync(join(tmpdir(), "weir-frozen-"));
    stack.defer(() => rmSync(folder, { recursive: true, force: true, maxRetries: 5 }));
    const [port, controllerPort] = [await freePort(), await freePort()];
    const jars = await fetchKafkaJars(cacheFolder(), { say: () => {} });
    broker = await startKafka({
      jars,
      dataDir: join(folder, "kafka"),
      logDir: folder,
      port,
      controllerPort,
      // If frozen for longer than its session, the broker would briefly lead no partition after waking.
      settings: { "broker.session.timeout.ms": "60000" },
    });
    stack.defer(() => broker.stop());
    weir = stack.use(
      await startWeir({
        brokers: `127.0.0.1:${port}`,
        // Room for one record in flight and two queued behind it.
        env: { WEIR_REQUEST_TIMEOUT: "6s", WEIR_PRODUCER_QUEUE: "3" },
      }),
    );
    token = await weir.token();
  });
  afterAll(() => stack.disposeAsync());

  test("each sender learns at the deadline whether its event may have been written, and a retry is accepted", async () => {
    const { ingest } = createClients(weir.baseUrl, token);
    const [sent, waiting] = [toMessage(sketch()), toMessage(sketch())];
    await ingest.createEvent({ event: toMessage(sketch()) });

    process.kill(broker.pid, "SIGSTOP");
    try {
      const sentCall = rejectionOf(ingest.createEvent({ event: sent }));
      await untilReady(weir.server, async () => (await queued(weir)) === 1, { timeoutMs: 5_500 });
      const waitingCall = rejectionOf(ingest.createEvent({ event: waiting }));
      const waitingPost = post(weir, token).then(httpRejectionOf);
      await untilReady(weir.server, async () => (await queued(weir)) === 3, { timeoutMs: 5_500 });

      const overflow = await rejectionOf(ingest.createEvent({ event: toMessage(sketch()) }));
      expect(overflow).toMatchObject({
        code: Code.Unavailable,
        reason: "PRODUCER_UNAVAILABLE",
        retryAfterMs: 1_000,
      });
      expect(overflow.metadata).toEqual({ cause: "QUEUE_FULL" });
      const unknown = await sentCall;
      expect(unknown).toMatchObject({
        code: Code.Unavailable,
        reason: "PUBLISH_OUTCOME_UNKNOWN",
        retryAfterMs: 1_000,
      });
      expect(unknown.message).toMatch(/unknown whether.*Send it again/s);
      const unpublished = {
        code: Code.Unavailable,
        reason: "PRODUCER_UNAVAILABLE",
        metadata: { cause: "CANCELLED" },
      };
      expect(await waitingCall).toMatchObject(unpublished);
      expect(await waitingPost).toMatchObject({ ...unpublished, status: 503 });
    } finally {
      process.kill(broker.pid, "SIGCONT");
    }

    await untilReady(weir.server, async () => (await queued(weir)) === 0, { timeoutMs: 20_000 });
    const { receipt } = await ingest.createEvent({ event: sent });
    expect(receipt?.name).toContain(sent.id);
    const records = await readTopic(weir.brokers, weir.topic);
    const ids = records.map(({ headers }) => headers.find(([name]) => name === "ce_id")?.[1]?.toString());
    expect(ids).toContain(sent.id);
    expect(ids).not.toContain(waiting.id);
  });

  test("a batch reports what is known about each event at the deadline", async () => {
    const { ingest } = createClients(weir.baseUrl, token);
    const events = Array.from({ length: 5 }, (_, index) => toMessage(sketch({ source: `/batch/${index}` })));
    events[1] = toMessage(sketch({ id: "" }));

    process.kill(broker.pid, "SIGSTOP");
    try {
      const { results } = await ingest.batchCreateEvents({ events });
      const rejections = results.map(({ outcome }) =>
        outcome.case === "error" ? statusRejectionOf(outcome.value) : undefined,
      );
      const unknown = { code: Code.Unavailable, reason: "PUBLISH_OUTCOME_UNKNOWN", retryAfterMs: 1_000 };
      expect(rejections).toMatchObject([
        unknown,
        { code: Code.InvalidArgument, reason: "INVALID_ATTRIBUTES" },
        unknown,
        unknown,
        { code: Code.Unavailable, reason: "PRODUCER_UNAVAILABLE", metadata: { cause: "QUEUE_FULL" } },
      ]);
    } finally {
      process.kill(broker.pid, "SIGCONT");
    }
    await untilReady(weir.server, async () => (await queued(weir)) === 0, { timeoutMs: 20_000 });
    const { results } = await ingest.batchCreateEvents({ events: events.slice(2) });
    expect(results.map(({ outcome }) => outcome.case)).toEqual(["receipt", "receipt", "receipt"]);
  });
});

/** The records that are queued or in flight. */
async function queued(weir: Weir): Promise<number> {
  const page = await weir.metrics();
  return Number(/^weir_producer_queue_records (\d+)$/m.exec(page)?.[1]);
}
