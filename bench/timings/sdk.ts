import { createKeyQueues } from "../../sdk/ingest/key-queues.ts";
import { accept, createTestPublisher, event, hang, numbers } from "../../sdk/testing/publisher.ts";

/** Each operation runs at two sizes. Linear work costs the same per item at both; quadratic work costs this many times more. */
const SCALE = 16;
const LIMIT = 5;

/** Returns the milliseconds taken for `count` items. */
type Operation = (count: number) => Promise<number> | number;

/** Checks that the publisher's bulk operations take linear time. */
export async function measure(): Promise<readonly { name: string; ratio: number; limit: number }[]> {
  const operations: readonly [name: string, Operation, count: number][] = [
    ["removing from a key queue", removeFromQueue, 10_000],
    ["cancelling a publisher's buffer", cancelBuffer, 3_000],
    ["concurrent flushes", flushConcurrently, 500],
  ];
  const results = [];
  for (const [name, operation, count] of operations) {
    let baseline = 0;
    for (let run = 0; run < SCALE; run++) baseline += await operation(count);
    const ratio = (await operation(count * SCALE)) / baseline;
    results.push({ name: `${name}: time per item at ${SCALE} times the size`, ratio, limit: LIMIT });
  }
  return results;
}

function removeFromQueue(count: number): number {
  const queues = createKeyQueues();
  const items = numbers(count).map(() => ({ key: "a", bytes: 1 }));
  for (const item of items) queues.add(item);
  const started = performance.now();
  for (const item of items.toReversed()) queues.remove(item);
  return performance.now() - started;
}

function cancelBuffer(count: number): number {
  const controller = new AbortController();
  const options = { signal: controller.signal, bufferEvents: count, onRefused: () => {} };
  const { publisher } = createTestPublisher(hang, options);
  for (const id of numbers(count)) void publisher.publish(event(id));
  const started = performance.now();
  controller.abort();
  return performance.now() - started;
}

async function flushConcurrently(count: number): Promise<number> {
  const { publisher } = createTestPublisher(accept);
  const started = performance.now();
  await Promise.all(
    numbers(count).flatMap((id) => [
      publisher.publish(event(id, { subject: String(id) })),
      publisher.flush(),
    ]),
  );
  return performance.now() - started;
}
