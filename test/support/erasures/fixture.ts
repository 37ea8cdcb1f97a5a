import { expect, vi } from "vitest";

import { type Erasure, ErasureState } from "#gen/weir/admin/v1/erasure_pb.ts";

import { type Clients } from "../server/clients.ts";

const SOON = { timeout: 30_000, interval: 200 };

/** Waits until `check` returns something truthy. Unlike `expect.poll`, it works outside a test. */
export async function until(check: () => unknown): Promise<void> {
  await vi.waitFor(async () => expect(await check()).toBeTruthy(), SOON);
}

/** Waits until an erasure has completed, and returns it. */
export async function untilCompleted({ erasures }: Clients, name: string): Promise<Erasure> {
  const get = async (): Promise<Erasure> => (await erasures.getErasure({ name })).erasure!;
  await vi.waitFor(
    async () => expect(await get()).toMatchObject({ error: "", state: ErasureState.COMPLETED }),
    SOON,
  );
  return get();
}

/** Erases what a filter matches, even if that cancels deliveries, and returns the completed erasure. */
export async function erase(clients: Clients, filter: string): Promise<Erasure> {
  const { erasure } = await clients.erasures.startErasure({
    filter,
    reason: "request 7",
    dryRun: false,
    cancelDeliveries: true,
  });
  return untilCompleted(clients, erasure!.name);
}

/** The name of the consumer group that stores events. */
export async function consumerName({ consumers }: Clients): Promise<string> {
  return (await consumers.listConsumers({})).consumers[0]!.name;
}

/** Makes the consumer group read everything again, and waits until it has. */
export async function rewind(clients: Clients): Promise<void> {
  const name = await consumerName(clients);
  const target = { case: "earliest", value: {} } as const;
  await clients.consumers.restartConsumer({ name, target, dryRun: false, wait: { seconds: 25n } });
  const unstored = async () =>
    (await clients.erasures.startErasure({ filter: "id = none" })).erasure!.counts!.unstoredRecords;
  // Events that OpenSearch had lost count as not stored until the next check for losses.
  const lag = async () => (await clients.consumers.listConsumers({})).consumers[0]!.lag;
  await until(async () => (await unstored()) === 0n || (await lag()) === 0n);
}

/** Everything in a value as text, including its bytes. */
export function textOf(value: unknown): string {
  return JSON.stringify(value, function (this: Record<string, unknown>, key, each: unknown) {
    const original = this[key];
    if (original instanceof Uint8Array) return Buffer.from(original).toString("latin1");
    return typeof each === "bigint" ? String(each) : each;
  });
}
