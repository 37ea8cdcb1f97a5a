import { randomUUID } from "node:crypto";

import { expect } from "vitest";

import { type CloudEventInit, cloudEvent, createWeirClient, Stage } from "../../sdk/index.ts";
import { type Weir } from "../support/weir.ts";

/** Sends events and waits until they are stored. Missing attributes get defaults. */
export async function store(weir: Weir, events: readonly Partial<CloudEventInit>[]): Promise<void> {
  const { ingest } = createWeirClient({
    baseUrl: weir.baseUrl,
    token: await weir.token(),
    timeoutMs: 50_000,
  });
  const messages = events.map((event) =>
    cloudEvent({ id: randomUUID(), source: "/test", type: "com.example.test", time: new Date(), ...event }),
  );
  for (let start = 0; start < messages.length; start += 250) {
    const isLast = start + 250 >= messages.length;
    const { results } = await ingest.batchCreateEvents({
      events: messages.slice(start, start + 250),
      waitFor: isLast ? Stage.STORED : Stage.ACCEPTED,
    });
    for (const { outcome } of results)
      expect(outcome.value).toMatchObject({ stage: isLast ? Stage.STORED : Stage.ACCEPTED });
  }
}

const KINDS = [
  ["com.acme.order.placed", "/shop/checkout", "INFO"],
  ["com.acme.payment.captured", "/billing/payments", "INFO"],
  ["com.acme.inventory.reserved", "/warehouse/stock", "DEBUG"],
  ["com.acme.shipment.dispatched", "/warehouse/shipping", "INFO"],
  ["com.acme.order.placed", "/shop/mobile", "INFO"],
  ["com.acme.invoice.issued", "/billing/invoices", "INFO"],
  ["com.acme.payment.captured", "/billing/payments", "INFO"],
  ["com.acme.order.placed", "/shop/checkout", "INFO"],
  ["com.acme.shipment.delayed", "/warehouse/shipping", "WARN"],
  ["com.acme.email.sent", "/notifications", "INFO"],
  ["com.acme.order.placed", "/shop/checkout", "INFO"],
] as const;
const FAILURE = ["com.acme.payment.failed", "/billing/payments", "ERROR"] as const;

/** A shop's events over the last 23 hours, newest first, with a daily rhythm and one burst of failed payments. */
export function shopTraffic(count: number): Partial<CloudEventInit>[] {
  const now = Date.now();
  return Array.from({ length: count }, (_, index) => {
    const share = index / count;
    const isFailure = index % 53 === 4 || (share > 0.3 && share < 0.36 && index % 2 === 0);
    const [type, source, severitytext] = isFailure
      ? FAILURE
      : KINDS[(index * 7 + (index >> 3)) % KINDS.length]!;
    const age = share - Math.sin(share * 2 * Math.PI) / 14 + Math.sin(share * 75) / 400;
    const order = 48_000 - Math.floor(index / 5);
    return {
      type,
      source,
      subject: `order-${String(order)}`,
      time: new Date(now - Math.round(age * 23 * 3_600_000) - 1000),
      extensions: { severitytext, tags: ["eu,retail", "us,retail", "eu,b2b"][order % 3]! },
      datacontenttype: "application/json",
      data: JSON.stringify({ order, total: 20 + ((order * 37) % 400), currency: "EUR" }),
    };
  });
}
