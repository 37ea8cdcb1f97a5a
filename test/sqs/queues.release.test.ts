import { hash } from "node:crypto";
import {
  CreateQueueCommand,
  DeleteMessageCommand,
  type Message,
  ReceiveMessageCommand,
} from "@aws-sdk/client-sqs";
import { afterAll, beforeAll, describe, expect, it } from "vitest";

import { AttemptOutcome } from "#gen/weir/v1/delivery_pb.ts";

import { type DeliveryFixture, millis, startDeliveryFixture } from "../support/deliveries/fixture.ts";
import { queueAt } from "../support/deliveries/sqs-stand-in.ts";
import { offer } from "../support/programs/toolchains.ts";
import { createSubscriber } from "../support/deliveries/subscriber.ts";
import { type Moto, prepareMoto, REGION } from "../support/moto/moto.ts";

const offered = await offer("moto", prepareMoto);
const LATER = { retry: { delays: [millis(3_600_000)] } };

let moto: Moto;
let fixture: DeliveryFixture;

async function createQueue(QueueName: string, Attributes: Record<string, string> = {}): Promise<string> {
  return (await moto.client.send(new CreateQueueCommand({ QueueName, Attributes }))).QueueUrl!;
}

const to = (url: string, keys: object = {}) => queueAt(url, { region: REGION, ...moto.sender, ...keys });
const eventOf = ({ Body }: Message) => JSON.parse(Body!) as { readonly id: string; readonly data: unknown };

/** Reads and deletes every message that a queue has. */
async function drain(QueueUrl: string): Promise<Message[]> {
  const { Messages = [] } = await moto.client.send(
    new ReceiveMessageCommand({
      QueueUrl,
      MaxNumberOfMessages: 10,
      MessageAttributeNames: ["All"],
      MessageSystemAttributeNames: ["All"],
    }),
  );
  for (const { ReceiptHandle } of Messages)
    await moto.client.send(new DeleteMessageCommand({ QueueUrl, ReceiptHandle }));
  return Messages.length === 0 ? [] : [...Messages, ...(await drain(QueueUrl))];
}

describe.skipIf("missing" in offered)("a queue that Amazon's SDK reads", () => {
  beforeAll(async () => {
    if ("peer" in offered) moto = await offered.peer();
    // A request with these keys would succeed.
    const env = {
      AWS_ACCESS_KEY_ID: moto.sender.accessKeyId,
      AWS_SECRET_ACCESS_KEY: moto.sender.secretAccessKey,
      AWS_SESSION_TOKEN: "of-the-process",
      WEIR_TENANT_ALLOWED_NETWORKS: "127.0.0.0/8",
    };
    fixture = await startDeliveryFixture({ env });
  }, 120_000);
  afterAll(() => Promise.all([fixture, moto].map((each) => each[Symbol.asyncDispose]())));

  it("gets an event with its payload and its webhook-id, and a manual repeat again", async () => {
    const url = await createQueue("standard");
    const subscription = await fixture.subscribe(to(url));
    const data = '{"total": 12345678901234567890, "note": "größe 😀 <&> %20+\\u0000\uffff"}';
    await subscription.publish({ id: "a", data, datacontenttype: "application/json" });
    const { name, webhookId } = await subscription.until("a", "DELIVERED");
    await fixture.clients.deliveries.retryDelivery({ name });
    await subscription.until("a", "DELIVERED");

    const messages = await drain(url);
    const expected = {
      Body: expect.stringContaining(`"data":${data.replace("\uffff", "\\uffff")}`),
      MessageAttributes: { "webhook-id": { StringValue: webhookId } },
    };
    expect(messages).toMatchObject([expected, expected]);
    expect(eventOf(messages[0]!).data).toEqual(JSON.parse(data));
  });

  it("gets each key's events in order in one group if it is FIFO, and drops a manual repeat", async () => {
    const url = await createQueue("orders.fifo", { FifoQueue: "true" });
    const subscription = await fixture.subscribe(to(url), { ordered: true });
    const ids = (prefix: string) => Array.from({ length: 6 }, (_, index) => `${prefix}${index}`);
    await subscription.publish(
      ...ids("a").map((id) => ({ id, subject: "order-1" })),
      ...ids("b").map((id) => ({ id, partitionkey: "Jörg Müller" })),
    );
    await subscription.until("b5", "DELIVERED");
    const { name, webhookId } = await subscription.until("a5", "DELIVERED");
    await fixture.clients.deliveries.retryDelivery({ name });
    expect(await subscription.until("a5", "DELIVERED")).toMatchObject({ attemptCount: 2 });

    const messages = await drain(url);
    const groups = Map.groupBy(messages, ({ Attributes }) => Attributes!.MessageGroupId);
    expect(new Map([...groups].map(([group, own]) => [group, own.map((each) => eventOf(each).id)]))).toEqual(
      new Map([
        [`${subscription.source}#order-1`, ids("a")],
        [hash("sha256", "Jörg Müller", "hex"), ids("b")],
      ]),
    );
    expect(messages.find((each) => eventOf(each).id === "a5")!.Attributes!.MessageDeduplicationId).toBe(
      webhookId,
    );
  });

  it("gets nothing with a wrong secret, whatever keys the process has, and everything once that is corrected", async () => {
    const url = await createQueue("keys");
    const subscription = await fixture.subscribe(to(url, { secretAccessKey: "wrong" }), LATER);
    await subscription.publish("a");
    expect((await subscription.until("a", "RETRYING")).attempts).toMatchObject([
      { httpStatus: 403, error: expect.stringContaining("Check the access key") },
    ]);
    expect(await drain(url)).toEqual([]);

    const { name } = subscription;
    await fixture.clients.subscriptions.updateSubscription({ subscription: { name, destination: to(url) } });
    await fixture.clients.subscriptions.resumeSubscription({ name });
    await subscription.until("a", "DELIVERED");
    expect(await drain(url)).toHaveLength(1);
  });

  it("is retried while it does not exist, but a message over its size limit fails at once", async () => {
    const url = (await createQueue("early")).replace(/early$/, "late");
    const subscription = await fixture.subscribe(to(url), LATER);
    await subscription.publish("small", {
      id: "large",
      data: "x".repeat(2_000),
      datacontenttype: "text/plain",
    });
    for (const id of ["small", "large"])
      expect((await subscription.until(id, "RETRYING")).attempts[0]!.error).toContain("does not exist");

    await createQueue("late", { MaximumMessageSize: "1024" });
    await fixture.clients.subscriptions.resumeSubscription({ name: subscription.name });
    await subscription.until("small", "DELIVERED");
    expect(await subscription.until("large", "FAILED")).toMatchObject({ failureReason: "REJECTED" });
    expect((await drain(url)).map((each) => eventOf(each).id)).toEqual(["small"]);
  });

  it("can be a tenant's, which tests it and gets only its own events", async () => {
    const [url, type] = [await createQueue("tenant"), "com.example.public"];
    await fixture.clients.eventTypes.updateEventType({
      eventType: { name: `eventTypes/${type}`, public: true },
    });
    const [tenant, other] = [await createSubscriber(fixture), await createSubscriber(fixture)];
    await tenant.subscribe({ destination: to(url) });
    const { attempt } = await tenant.subscriptions.testSubscription({ name: tenant.main });
    expect(attempt!.outcome).toBe(AttemptOutcome.SUCCEEDED);
    expect(await drain(url)).toHaveLength(1);

    await other.publish(type);
    const [event] = await tenant.publish(type);
    await expect.poll(() => tenant.list()).toMatchObject([{ attemptCount: 1 }]);
    expect((await drain(url)).map((each) => `events/shop:${eventOf(each).id}`)).toEqual([event]);
  });
});
