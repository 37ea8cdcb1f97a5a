import { create, type MessageInitShape } from "@bufbuild/protobuf";
import { expect, test } from "vitest";

import { SqsQueueSchema } from "#gen/weir/v1/subscription_pb.ts";

import { createAddressPolicy } from "../address-policy.ts";
import { type Outbound } from "../driver.ts";
import { type PlainSqs, readSqs } from "./message.ts";

const ORIGIN = "https://sqs.eu-west-1.amazonaws.com";
const QUEUE = { queueUrl: `${ORIGIN}/123456789012/orders`, accessKeyId: "AKIA1", secretAccessKey: "secret" };

function read(changes: Omit<MessageInitShape<typeof SqsQueueSchema>, "$typeName">, before?: PlainSqs) {
  const invalid: string[] = [];
  const check = (field: string, problem?: string): void => void (problem && invalid.push(field));
  const outbound = { policy: createAddressPolicy([]) } as Outbound;
  const message = create(SqsQueueSchema, { ...QUEUE, ...changes });
  return { ...readSqs(message, { check, duration: () => undefined }, outbound, before), invalid };
}

test.each([
  ["sqs.eu-west-1.amazonaws.com", "eu-west-1"],
  ["sqs-fips.us-east-2.amazonaws.com", "us-east-2"],
  ["sqs.cn-north-1.amazonaws.com.cn", "cn-north-1"],
  ["sqs.us-gov-west-1.api.aws", "us-gov-west-1"],
  ["vpce-0a1b-2c3d.sqs.ap-south-1.vpce.amazonaws.com", "ap-south-1"],
  ["eu-central-1.queue.amazonaws.com", "eu-central-1"],
  ["queue.amazonaws.com", "us-east-1"],
])("the host %s gives the region %s", (host, region) => {
  expect(read({ queueUrl: `https://${host}/123456789012/orders.fifo` })).toMatchObject({
    invalid: [],
    destination: { region },
  });
});

test.each([
  [{ queueUrl: "" }, "queue_url"],
  [{ queueUrl: "arn:aws:sqs:eu-west-1:123456789012:orders" }, "queue_url"],
  [{ queueUrl: ORIGIN }, "queue_url"],
  [{ queueUrl: `${ORIGIN}/123456789012` }, "queue_url"],
  [{ queueUrl: `${QUEUE.queueUrl}.fifo/` }, "queue_url"],
  [{ queueUrl: `${QUEUE.queueUrl}.FIFO` }, "queue_url"],
  [{ queueUrl: `${QUEUE.queueUrl}?to=/other` }, "queue_url"],
  [{ queueUrl: QUEUE.queueUrl.replace("https", "http") }, "queue_url"],
  [{ queueUrl: "https://sqs.eu-west-1.amazonaws.com.example/1/orders" }, "region"],
  [{ queueUrl: "https://queues.example/1/orders", region: "eu/west" }, "region"],
  [{ region: "us-east-1" }, "region"],
  [{ accessKeyId: "" }, "access_key_id"],
  [{ accessKeyId: "AKIA\r\nX: 1" }, "access_key_id"],
  [{ accessKeyId: "ASIATEMPORARY" }, "access_key_id"],
  [{ secretAccessKey: "" }, "secret_access_key"],
  [{ secretAccessKey: "secret\n" }, "secret_access_key"],
  [{ maxInFlight: 1_001 }, "max_in_flight"],
])("%j is rejected for its %s", (changes, field) => {
  expect(read(changes).invalid).toEqual([field]);
});

test("an update keeps the secret only for the same key and origin, and the region follows the URL", () => {
  const before = read({});
  const update = (changes: object, from: PlainSqs = before) =>
    read({ region: from.destination.region, secretAccessKey: "", ...changes }, from);

  expect(update({ queueUrl: `${ORIGIN}/123456789012/other` })).toMatchObject({
    invalid: [],
    secrets: { secretAccessKey: "secret" },
    destination: { missingCredentials: undefined },
  });
  expect(update({ accessKeyId: "AKIA2" }).invalid).toEqual(["secret_access_key"]);

  const queueUrl = "https://sqs.us-east-2.amazonaws.com/123456789012/orders";
  const moved = update({ queueUrl });
  const waiting = { region: "us-east-2", missingCredentials: ["secret_access_key"] };
  expect(moved).toMatchObject({ invalid: [], secrets: { secretAccessKey: undefined }, destination: waiting });
  expect(update({ queueUrl }, moved)).toMatchObject({ invalid: [], destination: waiting });
  expect(update({ queueUrl, secretAccessKey: "new" }, moved).destination.missingCredentials).toBeUndefined();
});
