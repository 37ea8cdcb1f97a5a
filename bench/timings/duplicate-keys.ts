import { findDuplicateKey } from "../../server/rpc/duplicate-keys.ts";

// Each ratio compares an input with one an eighth of its size, so linear time gives about 8 and quadratic time about 64.
const SMALL = 125_000;
const LARGE = 8 * SMALL;
const LIMIT = 30;
/** Shorter baselines are mostly timer noise. */
const MIN_BASELINE_MS = 0.2;

const INPUTS: Readonly<Record<string, (bytes: number) => string>> = {
  "nested arrays": (bytes) => "[".repeat(bytes),
  "nested objects": (bytes) => '{"a":'.repeat(bytes / 5),
  backslashes: (bytes) => `"${"\\".repeat(bytes)}`,
  "escaped quotes": (bytes) => `"${`${"x".repeat(70)}\\"`.repeat(bytes / 72)}`,
  "many keys": (bytes) => `{${Array.from({ length: bytes / 10 }, (_, at) => `"a${at}":1`).join()}}`,
  colons: (bytes) => ":".repeat(bytes),
  "a long key before colons": (bytes) => `"${"a".repeat(bytes)}"${":".repeat(bytes)}`,
  "empty objects": (bytes) => "{}".repeat(bytes / 2),
};

/** Checks that finding duplicate JSON keys takes linear time on pathological input. */
export async function measure(): Promise<readonly { name: string; ratio: number; limit: number }[]> {
  return Object.entries(INPUTS).map(([name, input]) => ({
    name: `duplicate keys: ${name}`,
    ratio: fastestMs(input(LARGE)) / Math.max(fastestMs(input(SMALL)), MIN_BASELINE_MS),
    limit: LIMIT,
  }));
}

function fastestMs(text: string): number {
  const json = Buffer.from(text);
  const times = Array.from({ length: 5 }, () => {
    const start = performance.now();
    findDuplicateKey(json);
    return performance.now() - start;
  });
  return Math.min(...times);
}
