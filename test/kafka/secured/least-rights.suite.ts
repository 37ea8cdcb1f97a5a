import { expect, test, vi } from "vitest";

import { ReplayOutcome, RedriveState } from "#gen/weir/admin/v1/dead_letter_pb.ts";

import { readRows, readStatus } from "../../support/cli/status.ts";
import { millis, startDeliveryFixture } from "../../support/deliveries/fixture.ts";
import { startReceiver } from "../../support/deliveries/receiver.ts";
import { createApplication, record } from "../../support/outbox/application.ts";
import { auditClean } from "../../support/server/cluster.ts";
import { publish, sql } from "../../support/server/poison.ts";
import { type Grant } from "./broker.ts";
import { type Suite } from "./logins.suite.ts";

const SOON = { timeout: 30_000, interval: 100 };

/** Defines the test that runs every role with exactly the ACLs in docs/operating/kafka.md. */
export function describeLeastRights(suite: Suite, management: "manage" | "verify"): void {
  test(`every role works with the least ACLs and topics that have default settings (${management})`, async () => {
    const { client, secured, broker } = suite;
    const [events, deadLetters, group] = [
      await broker.topic(3),
      await broker.topic(1),
      broker.name("persist"),
    ];
    const deliveryTopics = [await broker.topic(1), await broker.topic(1), await broker.topic(1)] as const;
    await secured.grant([
      ["server", "READ", "TOPIC", events],
      ["server", "WRITE", "TOPIC", events],
      ["server", "READ", "TOPIC", deadLetters],
      ["server", "READ", "GROUP", group],
      ["workers", "READ", "TOPIC", events],
      ["workers", "WRITE", "TOPIC", events],
      ["workers", "READ", "TOPIC", deadLetters],
      ["workers", "WRITE", "TOPIC", deadLetters],
      ["workers", "READ", "GROUP", group],
      ...deliveryTopics.map((topic): Grant => ["workers", "WRITE", "TOPIC", topic]),
    ]);
    await using shop = await createApplication();
    await using fixture = await startDeliveryFixture({
      brokers: secured.address,
      workers: false,
      env: {
        ...secured.login("server"),
        WEIR_KAFKA_CLIENT: client,
        WEIR_TOPIC_MANAGEMENT: management,
        WEIR_TOPIC_EVENTS: events,
        WEIR_TOPIC_DEAD_LETTERS: deadLetters,
        WEIR_TOPIC_DELIVERY_RESULTS: deliveryTopics[0],
        WEIR_TOPIC_DELIVERY_DEAD_LETTERS: deliveryTopics[1],
        WEIR_TOPIC_DELIVERY_STATE: deliveryTopics[2],
        WEIR_PERSIST_GROUP: group,
        WEIR_OUTBOXES: `shop=${shop.relayUrl}`,
        WEIR_OUTBOX_POLL: "50ms",
      },
    });
    const { weir, clients } = fixture;
    await weir.startWorker(secured.login("workers"));
    expect(await (await fetch(`${weir.baseUrl}/readyz`)).text()).toContain("lacks DescribeConfigs");

    // Ingest, storing and the delivery topics: one retry, then a failure.
    await using receiver = await startReceiver(() => (receiver.requests.length <= 1 ? 503 : 400));
    const hook = await fixture.webhook({ url: receiver.url }, { retry: { delays: [millis(10)] } });
    await hook.publish("rejected");
    for (const topic of deliveryTopics)
      await expect
        .poll(async () => (await broker.admin.logRanges(topic)).get(0)?.end, SOON)
        .toBeGreaterThan(0n);

    // The outbox relay.
    await record(shop.app, { id: "relayed" });
    await expect.poll(() => sql(weir, "select from events.event where id = 'relayed'"), SOON).toHaveLength(1);

    // Dead letters, replayed by the server and by the workers.
    const untilAttempt = (attempt: number): Promise<void> =>
      expect
        .poll(() => sql(weir, "select from consumer.dead_letter where attempt = $1", [attempt]), SOON)
        .not.toHaveLength(0);
    await publish({ brokers: secured.address, topic: events }, [{ value: Buffer.from("no event") }]);
    await untilAttempt(0);
    const { plan } = await clients.deadLetters.replayDeadLetters({ dryRun: false });
    expect(plan).toMatchObject([{ outcome: ReplayOutcome.PUBLISHED }]);
    await untilAttempt(1);
    await clients.deadLetters.startRedrive({ dryRun: false });
    await untilAttempt(2);
    await expect
      .poll(async () => (await clients.deadLetters.listRedrives({})).redrives, SOON)
      .toMatchObject([{ state: RedriveState.COMPLETED }]);

    // Consumer control and the audit.
    const name = `consumers/${group}`;
    const target = { case: "earliest", value: {} } as const;
    const { seeks } = await clients.consumers.restartConsumer({
      name,
      target,
      dryRun: false,
      wait: millis(25_000),
    });
    expect(seeks.map(({ to }) => to)).toEqual([0n, 0n, 0n]);
    await vi.waitFor(async () => {
      expect((await clients.consumers.getConsumer({ name })).consumer?.lag).toBe(0n);
      await auditClean(clients);
    }, SOON);

    // The rejected webhook and the dead letter of the last replay are the only problems.
    await expect
      .poll(async () => Object.keys((await readStatus(weir)).problems), SOON)
      .toEqual([hook.name, "dead letters"]);
    await expect
      .poll(() => readRows(weir), SOON)
      .toMatchObject({
        progress: "ok: no work has stopped",
        compaction: expect.stringMatching(/^skipped: .*DescribeConfigs/),
      });
  }, 120_000);
}
