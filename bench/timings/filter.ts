import { createEvaluator } from "#core/filter/evaluate.ts";
import { examine } from "#core/filter/examine.ts";
import { MAX_FILTER_BYTES, parseFilter } from "#core/filter/parse.ts";
import { createGlob } from "#core/filter/strings.ts";
import { INCOMPLETE_TERM } from "#core/search/terms.ts";
import { filterOf, NOW, stored } from "#core/testing/event-sketch.ts";

// Checks that parsing and evaluating filters take linear time on worst-case input. Each ratio compares an input with one
// an eighth of its size, so linear time gives about 8 and quadratic time about 64.
const SCALE = 8;
const LIMIT = 3 * SCALE;

/** Prepares the work for an input of the given size. */
type Workload = (size: number) => () => unknown;

const TOKENS = [
  ..."( ) [ ] . : = != < <= > >= \" ' \\ * - ! & | && || , ~ AND OR NOT and or not".split(" "),
  ..."type typ data data.a ext.n tags severity time offset data.a[*] data[0] now now-5m".split(" "),
  ...'-5 1e999 1e-5 true null "a" \'b*\' x 9 \\u0000 \\ud800 \\" \\* é'.split(" "),
];

const parsing: readonly Workload[] = TOKENS.flatMap((token) => [
  token,
  `${token} `,
  `"${token}`,
  `(${token}`,
]).map((unit) => (size) => {
  const text = unit.repeat(Math.floor(size / Buffer.byteLength(unit)));
  return () => parseFilter(text);
});

const LONG = "a".repeat(2_000);

const globs: readonly Workload[] = [
  Array.from({ length: 400 }, () => "aaaaaaaab"),
  [`b${LONG}`],
  [`${LONG}b`],
  [`${LONG}b${LONG}`],
].map((runs) => (size) => {
  const matches = createGlob(["", ...runs, ""]);
  const text = "a".repeat(size);
  return () => matches(text);
});

const FILTERS = [
  '"aaaaaaaaab"',
  "data[*][*] = 1",
  'data[*] = "*a*b*a*b*"',
  "data[*] = 12345678901234567890",
  "data[*][*][*][*][*][*][*][*]:*",
];

const PAYLOADS = [
  ['["', "a", '"]'],
  ["[", '"aaaaaaaa",', "1]"],
  ["[", "12345678901234567890,", "1]"],
  ["[", "[[[[[[[[1]]]]]]]],", "1]"],
] as const;

const evaluation: readonly Workload[] = PAYLOADS.map(([open, unit, close]) => (size) => {
  const event = stored({ data: open + unit.repeat(size / unit.length) + close });
  const evaluators = FILTERS.map((text) => createEvaluator(filterOf(text)));
  return () => {
    const examined = examine(event, [INCOMPLETE_TERM]);
    return evaluators.map((matches) => matches(examined, NOW));
  };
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

/** Measures how the time of the filter language grows with the size of its input. */
export async function measure(): Promise<readonly { name: string; ratio: number; limit: number }[]> {
  return [
    { name: "parse a filter 8 times as long", ratio: worstGrowth(parsing, MAX_FILTER_BYTES), limit: LIMIT },
    { name: "match a wildcard on 8 times the text", ratio: worstGrowth(globs, 800_000), limit: LIMIT },
    {
      name: "evaluate filters on 8 times the payload",
      ratio: worstGrowth(evaluation, 1_000_000),
      limit: LIMIT,
    },
  ];
}
