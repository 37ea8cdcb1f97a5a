import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";

import { blocksOf } from "../support/markdown.ts";
import { compileErrors } from "../support/event-types/tools.ts";
import { generateOrder, projectWith } from "../support/event-types/order.ts";

const PROGRAM = `import { cloudEvent, createWeirClient, type EventSchemas, type WeirClient } from "@weir/sdk";
import { createWeirDeliveryClient } from "@weir/sdk/deliveries";
import { createOutbox, type Outbox, recordEventStatement, type Transaction } from "@weir/sdk/outbox";
import { createTestClient, createTestOutbox, signWebhook } from "@weir/sdk/testing";
import { verifyWebhook } from "@weir/sdk/webhook";
import { z } from "zod";
import { type OrderPlaced, OrderPlacedSchema } from "./gen/order_pb.js";

declare const tx: Transaction;
const schemas = { order: OrderPlacedSchema, size: z.string().transform(Number) } satisfies EventSchemas;
const options = { baseUrl: "", token: "", schemas };
const weir = createWeirClient(options);
createTestClient({ schemas }) satisfies WeirClient<typeof schemas>;
createTestOutbox({ schemas }) satisfies Outbox<typeof schemas>;
const right = { id: "1", time: "", source: "/", type: "size", data: "1" } as const;
const wrong = { ...right, data: 1 };

${[
  "weir.publish(EVENT)",
  "createTestClient({ schemas }).publish(EVENT)",
  "cloudEvent(EVENT, { schemas })",
  "createOutbox({ schemas }).record(tx, EVENT)",
  "createOutbox({ schemas }).recordAll(tx, [EVENT])",
  "recordEventStatement(EVENT, { schemas })",
  'signWebhook(EVENT, { secret: "", schemas })',
]
  .map(
    (call) => `${call.replace("EVENT", "right")};\n// @ts-expect-error\n${call.replace("EVENT", "wrong")};`,
  )
  .join("\n")}
// @ts-expect-error
weir.publish({ source: "/", type: "order", data: { weightGrams: "1" } });
// @ts-expect-error
createWeirClient({ ...options, schemas: { order: 1 } });
[right].map(cloudEvent);
[right].map(recordEventStatement);

type Parsed = { type: "order"; data: OrderPlaced } | { type: "size"; data: number };
weir.consume("a", (event) => event satisfies Parsed);
createWeirDeliveryClient(options).consume("a", (event) => event satisfies Parsed);
(await verifyWebhook(new Request(""), { secret: "", schemas })) satisfies Parsed;
for await (const event of weir.tail({ withData: true })) {
  event satisfies Partial<Parsed>;
  // @ts-expect-error
  event satisfies Parsed;
}`;

test("the types of events follow from their schemas, also in the guide", async () => {
  const [proto, schemas, guide] = blocksOf("docs/guides/schemas.md");
  const project = projectWith({ "proto/order.proto": proto!.text });
  generateOrder(project);
  const files = {
    "gen/order_pb.ts": readFileSync(join(project, "gen/order_pb.ts"), "utf8"),
    "program.ts": PROGRAM,
    "schemas.ts": schemas!.text,
    "guide.ts": guide!.text,
  };
  expect(await compileErrors(files)).toBe("");
});
