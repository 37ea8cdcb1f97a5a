import { randomUUID } from "node:crypto";
import { join } from "node:path";
import { pathToFileURL } from "node:url";

import { z } from "zod";

import type * as Sdk from "../../sdk/node.ts";
import type { ConsumerOptions } from "../deliveries/consumer-task.ts";
import { reply, taskOptions } from "../support/child-task.ts";

// A process that publishes the events of each `Load`, and answers with the CPU time that it used.

/** Events to publish. Each is an order. */
export interface Load {
  readonly events: number;
  /** How many items an order has. */
  readonly items: number;
  readonly hasSchema?: boolean;
  /** Whether the order and its items have fields that the schema lacks, like the rows of a table. */
  readonly hasExtraFields?: boolean;
  readonly hasId?: boolean;
}

const CALLERS = 500;
const ORDER = z.object({
  number: z.number(),
  status: z.enum(["placed", "paid"]),
  currency: z.string(),
  placedAt: z.iso.datetime(),
  customer: z.object({ name: z.string(), email: z.email() }),
  items: z.array(z.object({ sku: z.string(), title: z.string(), quantity: z.number(), price: z.number() })),
});

const { root, baseUrl, token } = await taskOptions<Pick<ConsumerOptions, "root" | "baseUrl" | "token">>();
const { createWeirClient } = (await import(pathToFileURL(join(root, "sdk/node.ts")).href)) as typeof Sdk;
const client = createWeirClient<unknown>({
  baseUrl,
  token,
  schemas: { "order.checked": ORDER },
  logger: { warn() {}, error: (message) => process.stderr.write(`${message}\n`) },
});

function createOrder(number: number, { items, hasExtraFields }: Load): object {
  const placedAt = new Date().toISOString();
  return {
    number,
    status: "placed",
    currency: "EUR",
    placedAt,
    customer: { name: `Customer ${number}`, email: `customer${number}@example.com` },
    items: Array.from({ length: items }, (_, at) => ({
      sku: `sku-${(number + at) % 1_000}`,
      title: "A box of twelve pencils",
      quantity: at + 1,
      price: 4.5,
      ...(hasExtraFields && { cost: 2.25, warehouse: "north" }),
    })),
    ...(hasExtraFields && { updatedAt: placedAt, version: 1, internalNote: "Call before delivery." }),
  };
}

async function publish(load: Load): Promise<{ cpuSeconds: number }> {
  const cpuBefore = process.cpuUsage();
  let begun = 0;
  async function call(): Promise<void> {
    while (begun++ < load.events)
      await client.publish({
        ...(load.hasId && { id: randomUUID() }),
        source: "/bench",
        type: load.hasSchema ? "order.checked" : "order.plain",
        subject: `order-${begun}`,
        data: createOrder(begun, load),
      });
  }
  await Promise.all(Array.from({ length: CALLERS }, call));
  const { user, system } = process.cpuUsage(cpuBefore);
  return { cpuSeconds: (user + system) / 1e6 };
}

process.on("disconnect", () => process.exit());
process.on("message", (load: Load) => void publish(load).then(reply));
reply({});
