import { expect, test, vi } from "vitest";

import { type BrokerAddress } from "./any-broker.ts";
import { type Metadata, readCurrentMetadata } from "./current-metadata.ts";

let clusters = 0;

/** Reads metadata through port `first`. A broker's port is its id, and `answers` has no entry for a hung broker. */
async function read(first: number, answers: Record<number, { live: number[]; epoch?: number } | Error>) {
  // The process remembers late and outdated brokers by address.
  const host = `cluster-${(clusters += 1)}`;
  const asked: number[] = [];
  async function ask({ port }: BrokerAddress): Promise<Metadata & { from: number }> {
    asked.push(port);
    const answer = answers[port];
    if (answer === undefined) return new Promise(() => {});
    if (answer instanceof Error) throw answer;
    return {
      from: port,
      brokers: answer.live.map((nodeId) => ({ nodeId, host, port: nodeId })),
      ...(answer.epoch !== undefined && { topics: [{ partitions: [{ leaderEpoch: answer.epoch }] }] }),
    };
  }
  vi.useFakeTimers();
  try {
    const reading = readCurrentMetadata({
      brokers: [{ host, port: first }],
      addressOf: (broker) => broker,
      ask,
      askListed: ask,
      combine: ([error]) => error!,
    });
    await vi.advanceTimersByTimeAsync(1_000);
    return { from: (await reading).from, asked };
  } finally {
    vi.useRealTimers();
  }
}

const ALL = { live: [1, 2, 3] };
const WITHOUT_1 = { live: [2, 3] };

test("a single broker is asked once, and a healthy cluster twice", async () => {
  expect(await read(1, { 1: { live: [1] } })).toEqual({ from: 1, asked: [1] });
  expect(await read(3, { 1: ALL, 2: ALL, 3: ALL })).toEqual({ from: 3, asked: [3, 1] });
});

test("a broker that the others no longer list is not believed, even through an unlisted address", async () => {
  const answers = { 9: ALL, 1: ALL, 2: WITHOUT_1, 3: WITHOUT_1 };
  for (const first of [1, 9]) expect(await read(first, answers)).toMatchObject({ from: 2 });
});

test("the later leader epoch wins, whichever brokers are listed", async () => {
  const [old, next] = [
    { live: [2, 3], epoch: 4 },
    { ...ALL, epoch: 5 },
  ];
  expect(await read(2, { 2: old, 3: next })).toMatchObject({ from: 3 });
  expect(await read(2, { 2: next, 3: old })).toMatchObject({ from: 2 });
});

test("a hung or failing second broker neither fails the request nor hides a third", async () => {
  expect(await read(1, { 1: ALL })).toMatchObject({ from: 1 });
  expect(await read(1, { 1: ALL, 2: new Error("refused"), 3: new Error("refused") })).toMatchObject({
    from: 1,
  });
  expect(await read(1, { 1: ALL, 3: WITHOUT_1 })).toMatchObject({ from: 3 });
});
