import { expect, test } from "vitest";

import { type StoredEvent } from "#core/event.ts";
import { createEvaluator } from "#core/filter/evaluate.ts";
import { examine } from "#core/filter/examine.ts";
import { MAX_FILTER_BYTES, parseFilter } from "#core/filter/parse.ts";
import { printFilter } from "#core/filter/print.ts";
import { type Filter } from "#core/filter/tree.ts";
import { type Result } from "#core/reason.ts";
import { encodeUtf8 } from "#core/encoding/utf8.ts";
import { compileFilter } from "#postgres/filter/compile.ts";
import { createParameters } from "#postgres/db/parameters.ts";

import { createRandom } from "../server/fuzz/random.ts";
import { createFilterText, MARK } from "./filter-texts.ts";

// A million of them: npm run fuzz -- filter. WEIR_FUZZ_SEED has a run again that failed.
const CASES = Number(process.env["WEIR_FUZZ_CASES"] ?? 20_000);
const SEED = Number(process.env["WEIR_FUZZ_SEED"] ?? Math.floor(Math.random() * 2 ** 31));
const NOW = Date.UTC(2026, 10, 30);
/** Far beyond the time of any text, and of what else the machine does meanwhile; none of them may take more. */
const MOST_MS = 2_000;

const EVENTS = [undefined, `{"${MARK}":[{"x":5},"card${MARK}"],"a ${MARK}":null}`, `["${MARK}", 1e300]`].map(
  (data) => examine(event(data)),
);

function event(data: string | undefined): StoredEvent {
  return {
    event: {
      id: MARK,
      source: `/${MARK}`,
      type: `com.${MARK}.order`,
      subject: undefined,
      time: undefined,
      dataschema: undefined,
      datacontenttype: undefined,
      extensions: new Map([["n", "5.0"]]),
      data: data === undefined ? undefined : { bytes: encodeUtf8(data), protoType: undefined },
    },
    acceptTime: NOW,
    principal: "alice",
    traceParent: undefined,
    traceState: undefined,
    position: { topic: "weir.events.v1", partition: 1, offset: 5n },
  };
}

/** What is wrong with what became of a text; undefined where nothing is. */
function faultOf(text: string, parsed: Result<Filter | undefined>): string | undefined {
  if (parsed.ok && parsed.value !== undefined) return faultOfFilter(parsed.value);
  // No filter means every event: that may come of nothing but white space.
  if (parsed.ok) return text.trim() === "" ? undefined : "it became no filter";
  for (const { field, reason, description, metadata } of parsed.violations) {
    if (reason !== "INVALID_FILTER" || description === "")
      return `a fault without its reason: ${description}`;
    const position = Number(metadata?.["position"]);
    if (field === "filter" && !(position >= 0 && position <= text.length)) return `a fault at ${position}`;
  }
  return undefined;
}

function faultOfFilter(filter: Filter): string | undefined {
  const printed = printFilter(filter);
  if (encodeUtf8(printed).length > MAX_FILTER_BYTES) return "its canonical form is too long";
  const again = parseFilter(printed);
  if (!again.ok || printFilter(again.value) !== printed)
    return `its canonical form is read as another: ${printed}`;
  const [matches, matchesAgain] = [createEvaluator(filter), createEvaluator(again.value)];
  if (EVENTS.some((each) => matches(each, NOW) !== matchesAgain(each, NOW)))
    return "its canonical form means another";
  const sql = compileFilter(filter, { now: NOW, parameters: createParameters() });
  return sql.toLowerCase().includes(MARK.toLowerCase()) ? `its text is in the SQL: ${sql}` : undefined;
}

test(`${CASES.toLocaleString("en")} hostile filters: each is read or refused, in little time, and never in SQL's text`, () => {
  const random = createRandom(SEED);
  const faults: string[] = [];
  let [sound, slowest] = [0, 0];
  const began = performance.now();
  for (let index = 0; index < CASES && faults.length < 20; index += 1) {
    const text = createFilterText(random);
    const start = performance.now();
    try {
      const parsed = parseFilter(text);
      if (parsed.ok) sound += 1;
      const fault = faultOf(text, parsed);
      if (fault !== undefined)
        faults.push(`case ${index} of seed ${SEED}, ${JSON.stringify(text)}: ${fault}`);
    } catch (error) {
      faults.push(`case ${index} of seed ${SEED}, ${JSON.stringify(text)}: ${String(error)}`);
    }
    slowest = Math.max(slowest, performance.now() - start);
  }
  const perSecond = Math.round(CASES / ((performance.now() - began) / 1_000));
  process.stderr.write(
    `  hostile filters: seed ${SEED}, ${perSecond}/s, ${sound} sound, the slowest ${slowest.toFixed(1)} ms\n`,
  );
  expect(faults).toEqual([]);
  expect(slowest).toBeLessThan(MOST_MS);
  // A good part was sound, and a good part was not, or the texts are no test.
  expect(sound).toBeGreaterThan(CASES / 5);
  expect(CASES - sound).toBeGreaterThan(CASES / 5);
}, 3_600_000);
