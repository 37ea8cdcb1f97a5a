import { expect, test } from "vitest";

import { type StoredEvent } from "#core/event.ts";
import { createEvaluator } from "#core/filter/evaluate.ts";
import { examine } from "#core/filter/examine.ts";
import { MAX_FILTER_BYTES } from "#core/filter/limits.ts";
import { parseFilter } from "#core/filter/parse.ts";
import { printFilter } from "#core/filter/print.ts";
import { type Filter } from "#core/filter/tree.ts";
import { type Result } from "#core/reason.ts";
import { encodeUtf8 } from "#core/encoding/utf8.ts";
import { compileFilter } from "#postgres/filter/compile.ts";
import { createParameters } from "#postgres/db/encoding/parameters.ts";

import { createRandom } from "../support/random.ts";
import { SEED } from "../support/seed.ts";
import { createFilterText, MARK } from "./filter-texts.ts";

// For a million cases: npm run fuzz -- filter.
const CASES = Number(process.env["WEIR_FUZZ_CASES"] ?? 20_000);
const NOW = Date.UTC(2026, 10, 30);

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

/** Describes what is wrong with a parse result, or returns undefined if it is correct. */
function problemOf(text: string, parsed: Result<Filter | undefined>): string | undefined {
  if (parsed.ok && parsed.value !== undefined) return problemOfFilter(parsed.value);
  // An empty filter matches every event, so only blank text may produce one.
  if (parsed.ok) return text.trim() === "" ? undefined : "it parsed as an empty filter";
  for (const { field, reason, description, metadata } of parsed.violations) {
    if (reason !== "INVALID_FILTER" || description === "")
      return `an error has the wrong reason or no description: ${description}`;
    const position = Number(metadata?.["position"]);
    if (field === "filter" && !(position >= 0 && position <= text.length))
      return `an error is outside the text, at ${position}`;
  }
  return undefined;
}

function problemOfFilter(filter: Filter): string | undefined {
  const printed = printFilter(filter);
  if (encodeUtf8(printed).length > MAX_FILTER_BYTES) return "its canonical form is too long";
  const again = parseFilter(printed);
  if (!again.ok || printFilter(again.value) !== printed)
    return `its canonical form does not round-trip: ${printed}`;
  const [matches, matchesAgain] = [createEvaluator(filter), createEvaluator(again.value)];
  if (EVENTS.some((each) => matches(each, NOW) !== matchesAgain(each, NOW)))
    return "its canonical form matches different events";
  const sql = compileFilter(filter, { now: NOW, parameters: createParameters() });
  return sql.toLowerCase().includes(MARK.toLowerCase()) ? `its text is in the SQL: ${sql}` : undefined;
}

test(
  `${CASES.toLocaleString("en")} fuzzed filters are parsed or rejected, and never appear in the SQL text`,
  { tags: "slow", timeout: 3_600_000 },
  () => {
    const random = createRandom(SEED);
    const problems: string[] = [];
    let valid = 0;
    for (let index = 0; index < CASES && problems.length < 20; index += 1) {
      const text = createFilterText(random);
      try {
        const parsed = parseFilter(text);
        if (parsed.ok) valid += 1;
        const problem = problemOf(text, parsed);
        if (problem !== undefined)
          problems.push(`case ${index} of seed ${SEED}, ${JSON.stringify(text)}: ${problem}`);
      } catch (error) {
        problems.push(`case ${index} of seed ${SEED}, ${JSON.stringify(text)}: ${String(error)}`);
      }
    }
    process.stderr.write(`  fuzzed filters: seed ${SEED}, ${valid} valid\n`);
    expect(problems).toEqual([]);
    // The run is only meaningful with plenty of both valid and invalid filters.
    expect(valid).toBeGreaterThan(CASES / 5);
    expect(CASES - valid).toBeGreaterThan(CASES / 5);
  },
);
