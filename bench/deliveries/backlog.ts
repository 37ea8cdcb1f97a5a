import { setTimeout as sleep } from "node:timers/promises";

import { encodeStructuredJson } from "#core/cloudevents/structured-json.ts";

import { createEvents } from "../persist/events.ts";
import { cpuSince, type Installation } from "../support/installation.ts";
import { type Receiver } from "./receiver.ts";

const EVENTS_PER_REQUEST = 250;

/** How a backlog was stored and delivered. */
export interface Drain {
  /** From the first request to the last. */
  readonly perSecond: number;
  /** Requests for a delivery that had already arrived. */
  readonly repeats: number;
  /** CPU microseconds per delivery, by process. */
  readonly cpu: Readonly<Record<string, number>>;
}

let created = 0;

/**
 * Fills Kafka with events that each match one webhook, and measures their storing and delivery.
 *
 * @param extensionOf the name and value of the extension that chooses an event's webhook.
 */
export async function drainBacklog(
  weir: Installation,
  receiver: Receiver,
  events: number,
  extensionOf: (index: number) => readonly [string, string],
): Promise<Drain> {
  const { consumers } = weir.clients;
  const { name } = (await consumers.listConsumers({})).consumers[0]!;
  await consumers.pauseConsumer({ name, wait: { seconds: 30n } });
  const bodies = createEvents(created, events, Date.now() - 2 * (created + events)).map(({ event }, at) => {
    const extensions = new Map([...event.extensions, extensionOf(at)]);
    return Buffer.from(encodeStructuredJson({ ...event, extensions })).toString();
  });
  created += events;
  while (bodies.length > 0) await publish(weir, bodies.splice(0, EVENTS_PER_REQUEST));
  const before = weir.cpuSeconds();
  await consumers.resumeConsumer({ name });
  const { perSecond, repeats } = await receiver.arrivals(events);
  while ((await weir.count("select count(*) from delivery.delivery where due_at is not null")) > 0)
    await sleep(100);
  const cpu = Object.entries(cpuSince(weir, before)).map(([part, seconds]) => [
    part,
    (seconds * 1e6) / events,
  ]);
  const late = await receiver.arrivals(0);
  return {
    perSecond,
    repeats: repeats + late.count + late.repeats,
    cpu: Object.fromEntries(cpu) as Drain["cpu"],
  };
}

async function publish({ port, token }: Installation, bodies: readonly string[]): Promise<void> {
  const response = await fetch(`http://127.0.0.1:${port}/v1/events`, {
    method: "POST",
    headers: { authorization: `Bearer ${token}`, "content-type": "application/cloudevents-batch+json" },
    body: `[${bodies.join(",")}]`,
  });
  const text = await response.text();
  if (!response.ok) throw new Error(`The server returned ${response.status}: ${text}`);
}

export function rateOf({ perSecond }: Drain): number {
  return perSecond;
}

export function describeDrain({ perSecond, repeats, cpu }: Drain): string {
  const used = Object.entries(cpu).map(([part, micros]) => `${part} ${micros.toFixed(0)}`);
  return `${perSecond.toFixed(0)} deliveries/s, ${repeats} repeats; CPU µs each: ${used.join(", ")}`;
}
