import { searchablePayload } from "#core/search/searchable.ts";
import { MAX_TERMS_BYTES, termsOf } from "#core/search/terms.ts";
import { wordsOf } from "#core/search/words.ts";
import { stored } from "#core/testing/event-sketch.ts";

// Checks that indexing an event takes linear time on worst-case input. Each ratio compares an input with one an eighth
// of its size, so linear time gives about 8 and quadratic time about 64.
const SCALE = 8;
const LIMIT = 3 * SCALE;

/** Prepares the work for an input of the given size. */
type Workload = (size: number) => () => unknown;

const fill = (unit: string, size: number): string => unit.repeat(Math.floor(size / unit.length));

const UUID = "3f2504e0-4f89-11d3-9a0c-0305e82c3301";

const splitting = ["a", "a ", "é", "0-", "00000000-0000-", UUID, `${UUID}-`, "\ud800"].map(
  (unit): Workload =>
    (size) => {
      const text = fill(unit, size);
      return () => wordsOf(text);
    },
);

const checking = ["[", "\\", '"', '"\\', "1", "-", '"\\ud83d\\ude00",', "[1],", '{"a":'].flatMap((unit) =>
  ["", '"'].map((prefix): Workload => (size) => {
    const { event } = stored({ data: prefix + fill(unit, size) });
    return () => searchablePayload(event);
  }),
);

const PAYLOADS: readonly ((size: number) => string)[] = [
  (size) => fill("[", size / 2) + fill("]", size / 2),
  (size) => `${'{"a":'.repeat(size / 6)}1${"}".repeat(size / 6)}`,
  (size) => `[${fill("1,", size)}1]`,
  (size) => `[${fill('"a b",', size)}1]`,
  (size) => `"${fill("a1-", size)}"`,
  (size) => `"${fill("00000000-0000-", size)}"`,
  (size) => `{${fill('"k":1,', size)}"k":1}`,
];

const indexing = PAYLOADS.map((payloadOf): Workload => (size) => {
  const { event } = stored({ data: payloadOf(size) });
  return () => termsOf(event);
});

/** The best of several runs, which excludes warm-up and interruptions. */
function fastest(work: () => unknown): number {
  let best = Infinity;
  for (let run = 0; run < 7; run += 1) {
    const start = performance.now();
    work();
    best = Math.min(best, performance.now() - start);
  }
  return best;
}

function worstGrowth(workloads: readonly Workload[], size: number): number {
  return Math.max(...workloads.map((prepare) => fastest(prepare(size)) / fastest(prepare(size / SCALE))));
}

/** Measures how the time to index an event grows with its size. */
export async function measure(): Promise<readonly { name: string; ratio: number; limit: number }[]> {
  return [
    { name: "split 8 times the text into words", ratio: worstGrowth(splitting, 400_000), limit: LIMIT },
    { name: "check 8 times the payload", ratio: worstGrowth(checking, 1_000_000), limit: LIMIT },
    { name: "index 8 times the payload", ratio: worstGrowth(indexing, MAX_TERMS_BYTES - 16), limit: LIMIT },
  ];
}
