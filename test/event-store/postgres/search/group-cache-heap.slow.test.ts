import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";

import { expect, test } from "vitest";

import { fingerprintsOf } from "#core/aggregate/values/fingerprint.ts";
import { decimalOf } from "#core/filter/decimal.ts";
import { GroupCache } from "#event-store/row-groups/cache.ts";
import { bytesOf, createColumn, encodeColumn } from "#event-store/row-groups/columns.ts";
import { type Part } from "#event-store/row-groups/group.ts";
import { type Cell, encodeCells, UNKNOWN } from "#event-store/row-groups/payloads/column.ts";

setFlagsFromString("--expose-gc");
const collectGarbage = runInNewContext("gc") as () => void;

function usedBytes(): number {
  // The second collection waits until the first has freed its array buffers.
  collectGarbage();
  collectGarbage();
  const { heapUsed, arrayBuffers } = process.memoryUsage();
  return heapUsed + arrayBuffers;
}

/** A part, and its stored form for the events with these numbers. */
type Kind = readonly [part: Part | "times", encode: (numbers: readonly number[]) => Buffer];

function payload(cellOf: (number: number) => Cell): Kind {
  const encode = (numbers: readonly number[]): Buffer =>
    encodeCells({ rows: [...numbers.keys()], cells: numbers.map(cellOf) }, numbers.length).bytes;
  return ['$["v"]', encode];
}

function attribute(valueOf: (number: number) => string): Kind {
  return ["subject", (numbers) => encodeColumn(createColumn(numbers.map(valueOf))!)];
}

const KINDS = {
  "64-bit ids": payload((n) => decimalOf(String(2n ** 62n + BigInt(n)))!),
  "doubles with all their digits": payload((n) => decimalOf(`1234.567890${1_000_000 + n}1`)!),
  "numbers with 64 digits": payload((n) => decimalOf(`${"1".repeat(56)}${1_000_000 + n}1`)!),
  "tiny doubles": payload((n) => Number(`${n + 1}e-30`)),
  "scaled numbers": payload((n) => n / 4),
  "short strings": payload((n) => n.toString(36)),
  "strings with a character beyond Latin-1": payload((n) => `${n}€`.padStart(64, "x")),
  "unknown values": payload(() => UNKNOWN),
  "repeated subjects": attribute((n) => `s${n % 100}`),
  severities: ["severity", (numbers) => Buffer.from(numbers.map((n) => n % 25))],
  "the rows of a term": [7, (numbers) => bytesOf(Uint16Array.from(numbers.keys()))],
  times: ["times", (numbers) => bytesOf(Float64Array.from(numbers))],
} satisfies Record<string, Kind>;

function fill(cache: GroupCache, [part]: Kind, stored: readonly Buffer[], events: number): void {
  for (const bytes of stored) {
    const group = cache.addGroup({
      id: crypto.randomUUID().toUpperCase(),
      events,
      day: 0n,
      first: 0,
      last: 1,
      isTemporary: false,
    });
    if (part === "times") cache.addTimes(group, bytes);
    else cache.addPart(group, part, bytes);
  }
}

function encodeGroups([, encode]: Kind, groups: number, events: number): readonly Buffer[] {
  return Array.from({ length: groups }, (_, group) =>
    encode(Array.from({ length: events }, (__, row) => group * events + row)),
  );
}

/** The memory that the cache counts for some groups, divided by what they really take after a distinct count. */
function countedShare(kind: Kind, stored: readonly Buffer[], events: number): number {
  const cache = new GroupCache();
  const before = usedBytes();
  fill(cache, kind, stored, events);
  for (const { payloads } of cache.groups.values())
    for (const column of payloads.values()) if (column?.codeBook) fingerprintsOf(column.codeBook);
  const used = usedBytes() - before;
  return cache.bytes / used;
}

test.each(Object.entries(KINDS))("the cache counts the memory that %s take", (name, kind) => {
  // The groups that take the least must be many, so that they outweigh what else the process allocates.
  const [sample] = encodeGroups(kind, 1, 2_000);
  const isLarge = sample!.length > 20_000 || name === "short strings";
  const large = isLarge ? encodeGroups(kind, 20, 2_000) : Array.from({ length: 500 }, () => sample!);
  expect(countedShare(kind, large, 2_000)).toSatisfy((share: number) => share > 0.9 && share < 1.3);
  // In a tiny group, the count errs on the safe side: V8 keeps short arrays in less memory.
  const small = encodeGroups(kind, 3_000, 2);
  expect(countedShare(kind, small, 2)).toSatisfy((share: number) => share > 0.9 && share < 2);
});

test("the cache stays within its limit after every addition, and keeps most of what fits", () => {
  const kind = KINDS["64-bit ids"];
  const cache = new GroupCache();
  cache.resize(1_000_000);
  for (const bytes of encodeGroups(kind, 100, 200)) {
    fill(cache, kind, [bytes], 200);
    expect(cache.bytes).toBeLessThanOrEqual(1_000_000);
  }
  expect(cache.bytes).toBeGreaterThan(800_000);
  expect(cache.bytes).toBe(cache.groups.values().reduce((sum, { bytes }) => sum + bytes, 0));
});

test("temporary groups, which soon become useless, never fill the cache", () => {
  const cache = new GroupCache();
  const header = { events: 1, day: 0n, first: 0, last: 0 };
  cache.addGroup({ ...header, id: "stored", isTemporary: false });
  for (let id = 1; id <= 5_000; id += 1) cache.addGroup({ ...header, id: String(id), isTemporary: true });
  expect(["stored", "1", "5000"].map((id) => cache.groups.has(id))).toEqual([true, false, true]);
});
