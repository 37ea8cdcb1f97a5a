import * as fc from "fast-check";
import { beforeAll, expect, onTestFinished, test } from "vitest";

import { type StoredEvent } from "#core/event.ts";
import { createEvaluator } from "#core/filter/evaluate.ts";
import { examine, type ExaminedEvent } from "#core/filter/examine.ts";
import { conditionsOf, type Filter } from "#core/filter/tree.ts";
import { INCOMPLETE_TERM, MAX_TERMS_BYTES } from "#core/search/terms.ts";
import { insertEvents } from "#event-store/postgres/write/events.ts";
import { createParameters, type Parameters } from "#postgres/db/encoding/parameters.ts";
import {
  compileTermLookup,
  type RequiredTerms,
  requiredTerms,
} from "#event-store/postgres/search/planner/required-terms.ts";
import { compileFilter } from "#postgres/filter/compile.ts";
import { transaction } from "#postgres/db/tx.ts";

import { filters, storedEvents } from "../../support/event-store/filter-cases.ts";
import { NOW } from "../../support/event-store/filter-values.ts";
import { sketchEvent, useDatabase } from "../../support/postgres/fixture.ts";

const suite = useDatabase();
const EVENTS = 300;
const RUNS = 1_000;

let stored: readonly { readonly offset: number; readonly examined: ExaminedEvent }[];

beforeAll(async () => {
  const [events = []] = await fc.sample(storedEvents(EVENTS), { numRuns: 1 });
  const half = events.length / 2;
  const written: StoredEvent[] = [];
  for (const part of [events.slice(0, half), events.slice(half)])
    written.push(...(await transaction(suite.db, (tx) => insertEvents(tx, part))).written);
  stored = written.map((each) => ({ offset: Number(each.position.offset), examined: examine(each) }));
});

/** The offsets of the rows that satisfy a condition. */
async function selected(compile: (parameters: Parameters) => string): Promise<readonly number[]> {
  const parameters = createParameters();
  const condition = compile(parameters);
  const { rows } = await suite.db.pool.query<{ offset: string }>(
    `select "offset" from events.event where ${condition} order by "offset"`,
    [...parameters.values],
  );
  return rows.map(({ offset }) => Number(offset));
}

function matching(matches: (event: ExaminedEvent) => boolean): readonly number[] {
  return stored.filter(({ examined }) => matches(examined)).map(({ offset }) => offset);
}

function fulfils(terms: ReadonlySet<number>, required: RequiredTerms): boolean {
  if (required.kind === "terms") return required.all.every((term) => terms.has(term));
  return required.of[required.kind === "and" ? "every" : "some"]((each) => fulfils(terms, each));
}

test("every match has the filter's required terms, and the SQL lookup finds all events that have them", async () => {
  let [narrowing, selective] = [0, 0];
  await fc.assert(
    fc.property(filters, async (filter) => {
      const required = requiredTerms(filter);
      if (required === undefined) return;
      const matches = createEvaluator(filter);
      const candidates = matching((event) => {
        const terms = event.terms();
        const isCandidate = terms.has(INCOMPLETE_TERM) || fulfils(terms, required);
        expect(isCandidate || !matches(event, NOW)).toBe(true);
        return isCandidate;
      });
      expect(await selected((parameters) => compileTermLookup(required, parameters))).toEqual(candidates);
      narrowing += 1;
      if (candidates.length < stored.length / 2) selective += 1;
    }),
    { numRuns: RUNS },
  );
  expect(narrowing).toBeGreaterThan(RUNS / 4);
  expect(selective).toBeGreaterThan(narrowing / 2);
}, 120_000);

test("conditions on the payload agree with the evaluator, alone and combined, also on large payloads", async () => {
  const many = Object.fromEntries(Array.from({ length: 200 }, (_, n) => [`k${n}`, n]));
  const texts = stored
    .flatMap(({ examined }) => {
      const payload = examined.payload();
      return payload?.kind === "json" && typeof payload.root === "object" ? [payload.json] : [];
    })
    .slice(0, 24);
  texts.push(JSON.stringify({ ...many, a: { b: 1 } }), JSON.stringify({ a: { ...many, a: [1], b: "paid" } }));
  const large = texts.map((text, index) =>
    sketchEvent({ offset: BigInt(EVENTS + index), data: Buffer.from(text.padEnd(MAX_TERMS_BYTES + 1)) }),
  );
  await transaction(suite.db, (tx) => insertEvents(tx, large));
  onTestFinished(
    async () => void (await suite.db.pool.query(`delete from events.event where "offset" >= ${EVENTS}`)),
  );
  const all = [...stored.map(({ examined }) => examined), ...large.map((each) => examine(each))];
  const conditions = (await fc.sample(filters, { seed: 1, numRuns: 600 }))
    .flatMap((filter) => conditionsOf(filter))
    .filter((each) => each.kind !== "text" && each.field.kind === "data")
    .map((filter) => ({ filter, isSatisfied: all.some((each) => createEvaluator(filter)(each, NOW)) }));
  const { filter } = fc.letrec<{ filter: Filter }>((tie) => ({
    filter: fc.oneof(
      { maxDepth: 3 },
      fc.oneof(
        fc.constantFrom(...conditions.map((each) => each.filter)),
        fc.constantFrom(...conditions.flatMap((each) => (each.isSatisfied ? [each.filter] : []))),
      ),
      fc.record({ kind: fc.constantFrom("and", "or"), of: fc.tuple(tie("filter"), tie("filter")) }),
      fc.record({ kind: fc.constant("not"), of: tie("filter") }),
    ),
  }));
  let splitting = 0;
  await fc.assert(
    fc.property(filter, async (each) => {
      const matches = createEvaluator(each);
      const expected = all
        .filter((event) => matches(event, NOW))
        .map((event) => Number(event.stored.position.offset));
      expect(await selected((parameters) => compileFilter(each, { parameters, now: NOW }))).toEqual(expected);
      if (expected.filter((offset) => offset >= EVENTS).length % large.length > 0) splitting += 1;
    }),
    { seed: 1, numRuns: 300 },
  );
  expect(splitting).toBeGreaterThan(50);
}, 120_000);

const CHARACTERS = ["a", "A", "u", "é", "😀", "/", "\\", '"', "\n", "\u007f", "%", "_", " ", "+"];

/** Every way to write a character in a JSON string. */
function spellingsOf(character: string): readonly string[] {
  const units = character.split("").map((unit) => unit.charCodeAt(0).toString(16).padStart(4, "0"));
  const escaped = (digits: readonly string[]) => digits.map((each) => `\\u${each}`).join("");
  const plain = JSON.stringify(character).slice(1, -1);
  const short = character === "/" ? "\\/" : plain;
  return [
    plain,
    plain,
    plain,
    plain,
    short,
    short,
    short,
    escaped(units),
    escaped(units.map((each) => each.toUpperCase())),
  ];
}

test("part of a payload value is found however the payload spells it", async () => {
  const character = fc.constantFrom(...CHARACTERS);
  const spelled = fc
    .array(
      character.chain((each) => fc.constantFrom(...spellingsOf(each))),
      { minLength: 2, maxLength: 5 },
    )
    .map((parts) => `{"v":"${parts.join("")}"}`);
  const encodings: ((json: string) => [string, Buffer])[] = [
    (json: string) => ["application/json", Buffer.from(json)],
    (json: string) => ["application/json; charset=utf-16le", Buffer.from(json, "utf16le")],
    (json: string) => [
      "application/json; charset=iso-8859-1",
      Buffer.from(json.replaceAll("😀", "é"), "latin1"),
    ],
    (json: string) => [
      "application/x-www-form-urlencoded",
      Buffer.from(String(new URLSearchParams(JSON.parse(json)))),
    ],
  ];
  const events = (await fc.sample(spelled, { numRuns: 400 })).map((json, index) => {
    const [datacontenttype, data] = encodings[index % encodings.length]!(json);
    return sketchEvent({ offset: BigInt(EVENTS + index), datacontenttype, data });
  });
  await transaction(suite.db, (tx) => insertEvents(tx, events));
  onTestFinished(
    async () => void (await suite.db.pool.query(`delete from events.event where "offset" >= ${EVENTS}`)),
  );
  const examined = events.map((each) => examine(each));
  const run = fc.string({ unit: character, maxLength: 2 });
  let found = 0;
  await fc.assert(
    fc.property(
      fc.oneof(
        fc.tuple(run, run),
        run.map((each) => ["", each, ""]),
      ),
      async (runs) => {
        const filter = { kind: "glob", field: { kind: "data", path: ["v"] }, runs } as const;
        const matches = createEvaluator(filter);
        const expected = examined.flatMap((each, index) => (matches(each, NOW) ? [EVENTS + index] : []));
        expect(await selected((parameters) => compileFilter(filter, { parameters, now: NOW }))).toEqual(
          expected,
        );
        if (expected.length > 0) found += 1;
      },
    ),
    { numRuns: 400 },
  );
  expect(found).toBeGreaterThan(200);
});
