import { createContext, Script } from "node:vm";
import { expect, test } from "vitest";

import { MAX_ELEMENTS } from "#core/aggregate/columns.ts";
import { keyOf } from "#core/aggregate/fields.ts";
import { decimalOf, toPlain } from "#core/filter/decimal.ts";
import { exactRoot, type JsonNode } from "#core/filter/examine.ts";
import { replaceUnstorable } from "#core/payload/json.ts";
import {
  createColumn,
  decodeColumn,
  encodeColumn,
  findRows,
  MAX_EVENTS,
} from "#event-store/row-groups/columns.ts";
import { Dictionary } from "#event-store/row-groups/dictionary.ts";
import {
  type Cell,
  type Cells,
  encodeCells,
  NESTED,
  PayloadColumn,
  pickCells,
  UNKNOWN,
} from "#event-store/row-groups/payloads/column.ts";
import {
  encodeList,
  MAX_EVENT_ELEMENTS,
  PayloadList,
  pickList,
} from "#event-store/row-groups/payloads/list-column.ts";

import { NUMBERS, STRINGS } from "../../../support/awkward-values.ts";
import { createRandom, type Random } from "../../../support/random.ts";
import { SEED } from "../../../support/seed.ts";

// For a million cases: npm run fuzz -- columns.
const CASES = Number(process.env["WEIR_FUZZ_CASES"] ?? 250);
/** Only ends a reader that would never return. */
const CASE_LIMIT_MS = 5_000;

const LONG_RUN = { timeout: 3_600_000 };

const CALL = new Script("check()");

/** Runs a check for each case. A test's own time limit could not interrupt an endless loop, but a script's can. */
function fuzz(check: (random: Random) => void): void {
  const random = createRandom(SEED);
  const context = createContext({ check: () => check(random) });
  for (let index = 0; index < CASES; index += 1)
    try {
      CALL.runInContext(context, { timeout: CASE_LIMIT_MS });
    } catch (error) {
      throw new Error(`Case ${index} of seed ${SEED} failed.`, { cause: error });
    }
}

/** Mostly a few events, and sometimes as many as the limits of one-byte codes and of a group. */
function eventCount(random: Random): number {
  if (random.chance(0.01)) return random.pick([255, 256, 257, MAX_EVENTS]);
  return 1 + random.below(40);
}

/** A cell, and the text by which it is compared. The text of a number comes from its digits alone. */
interface Value {
  readonly cell: Cell;
  readonly text: string;
}

function numberValue(json: string): Value {
  return { cell: exactRoot({ json, root: JSON.parse(json) }), text: `number ${toPlain(decimalOf(json)!)}` };
}

function textOf(cell: Cell | undefined): string {
  if (cell === undefined || cell === UNKNOWN) return String(cell);
  if (typeof cell === "string" || typeof cell === "boolean" || cell === null) return JSON.stringify(cell);
  return keyOf(cell) === keyOf(NESTED) ? "nested" : `number ${keyOf(cell)}`;
}

const TEXTS = STRINGS.map((json) => JSON.parse(replaceUnstorable(json)) as string);
const PUNCTUATION = ['"', "\\", ",", "[", "]", "a"];
const otherValue = (cell: Cell): Value => ({ cell, text: textOf(cell) });
const OTHERS = [...TEXTS, null, true, false, NESTED, UNKNOWN].map((cell) => otherValue(cell as Cell));

/** A number with a sign, up to `length` digits, a decimal point, and an exponent of up to `exponent`. */
function randomNumber(random: Random, length: number, exponent: number): Value {
  const digits = Array.from({ length: 1 + random.below(length) }, () => random.pick([0, 0, 1, 5, 9])).join(
    "",
  );
  const point = 1 + random.below(digits.length);
  const fraction = point < digits.length ? `.${digits.slice(point)}` : "";
  const power = random.below(2 * exponent + 1) - exponent;
  return numberValue(`${random.pick(["", "-"])}${BigInt(digits.slice(0, point))}${fraction}e${power}`);
}

/** A column stores scaled integers only if all its values allow it, so each case mixes only some of these. */
const KINDS: readonly ((random: Random) => Value)[] = [
  (random) => numberValue(random.pick(NUMBERS)),
  (random) => numberValue(String(random.below(10 ** random.below(10)))),
  (random) => randomNumber(random, 16, 3),
  (random) => randomNumber(random, 70, 400),
  (random) => random.pick(OTHERS),
  () => otherValue(null),
  (random) => otherValue(Array.from({ length: random.below(4) }, () => random.pick(PUNCTUATION)).join("")),
  (random) => otherValue(random.pick(["", ",", "a,", ",b", "[", "]", "7", "null", "twelve chars"])),
];

/** For each of a group's rows, its value, or undefined if the row lacks the path. */
function randomValues(random: Random): readonly (Value | undefined)[] {
  const kinds = [random.pick(KINDS), random.pick(KINDS)];
  const share = random.pick([0.03, 0.5, 1]);
  return Array.from({ length: eventCount(random) }, () =>
    random.chance(share) ? random.pick(kinds)(random) : undefined,
  );
}

function cellsOf(values: readonly (Value | undefined)[]): Cells {
  const rows = [...values.keys()].filter((row) => values[row] !== undefined);
  return { rows, cells: rows.map((row) => values[row]!.cell) };
}

function readAll(bytes: Buffer, events: number): string[] {
  const column = new PayloadColumn(bytes, events);
  const cellAt = (row: number): JsonNode | typeof UNKNOWN | undefined =>
    column.unknown.includes(row) ? UNKNOWN : column.valueAt(row);
  return Array.from({ length: events }, (_, row) => textOf(cellAt(row)));
}

test(
  "a payload column returns its values exactly, also after an erasure has removed some rows",
  LONG_RUN,
  () => {
    fuzz((random) => {
      const values = randomValues(random);
      const expected = values.map((value) => value?.text ?? "undefined");
      const { bytes } = encodeCells(cellsOf(values), values.length);
      expect(readAll(bytes, values.length)).toEqual(expected);

      const kept = [...values.keys()].filter(() => random.chance(0.8));
      const newRows = new Int32Array(values.length).fill(-1);
      for (const [index, row] of kept.entries()) newRows[row] = index;
      const picked = encodeCells(pickCells(bytes, newRows), kept.length);
      expect(readAll(picked.bytes, kept.length)).toEqual(kept.map((row) => expected[row]));
    });
  },
);

/** An event's elements, with undefined for one that lacks the path. */
interface ListRow {
  readonly elements: readonly (Value | undefined)[];
  readonly isSkipped: boolean;
}

function randomListRows(random: Random): readonly ListRow[] {
  const kinds = [random.pick(KINDS), random.pick(KINDS)];
  const share = random.pick([0, 0.03, 0.5, 1]);
  return Array.from({ length: eventCount(random) }, () => ({
    elements: Array.from({ length: random.below(5) }, () =>
      random.chance(share) ? random.pick(kinds)(random) : undefined,
    ),
    isSkipped: random.chance(0.05),
  }));
}

function encodeListRows(all: readonly ListRow[]): Buffer {
  const rows = [...all.keys()].filter((row) => all[row]!.elements.length > 0);
  const lengths = rows.map((row) => all[row]!.elements.length);
  const unknown = [...all.keys()].filter((row) => all[row]!.isSkipped);
  const values = cellsOf(all.flatMap(({ elements }) => elements));
  return encodeList({ layout: { rows, lengths, unknown }, values }, all.length);
}

function expectListRows(bytes: Buffer, expected: readonly ListRow[]): void {
  const { starts, size, values, unknown } = new PayloadList(bytes, expected.length);
  const unknownRows = new Set(unknown);
  const read = expected.map((_, row) => {
    if (unknownRows.has(row)) return "unknown";
    const length = starts[row + 1]! - starts[row]!;
    return Array.from({ length }, (_element, at) => textOf(values.valueAt(starts[row]! + at))).join();
  });
  const textsOf = ({ elements, isSkipped }: ListRow): string =>
    isSkipped || elements.some((value) => value?.cell === UNKNOWN)
      ? "unknown"
      : elements.map((value) => value?.text ?? "undefined").join();
  expect(read).toEqual(expected.map(textsOf));
  expect(values.valueAt(size)).toBeUndefined();
}

function expectListRoundTrip(rows: readonly ListRow[], isKept: (row: number) => boolean): void {
  const bytes = encodeListRows(rows);
  expectListRows(bytes, rows);
  const kept = [...rows.keys()].filter(isKept);
  const newRows = new Int32Array(rows.length).fill(-1);
  for (const [index, row] of kept.entries()) newRows[row] = index;
  const picked = encodeList(pickList(bytes, newRows), kept.length);
  expectListRows(
    picked,
    kept.map((row) => rows[row]!),
  );
}

test(
  "a list column returns each row's elements exactly, also after an erasure has removed some rows",
  LONG_RUN,
  () => {
    fuzz((random) => expectListRoundTrip(randomListRows(random), () => random.chance(0.8)));
  },
);

test.each([
  ["different strings", MAX_EVENT_ELEMENTS, (element: number) => otherValue(`s${element}`)],
  ["numbers", 8, (element: number) => (element % 9 === 0 ? undefined : numberValue(String(element)))],
])("a list column holds its most elements, if they are %s in arrays of %d", (_, length, valueOf) => {
  const all = Array.from({ length: MAX_ELEMENTS }, (_value, element) => valueOf(element));
  const rows = Array.from({ length: Math.ceil(MAX_ELEMENTS / length) }, (_row, row) => ({
    elements: all.slice(row * length, (row + 1) * length),
    isSkipped: false,
  }));
  expectListRoundTrip(rows, (row) => row !== 1);
});

function randomTexts(random: Random): readonly (string | null)[] {
  const short = TEXTS.filter((text) => text.length <= 256);
  const share = random.pick([0, 0.5, 1]);
  return Array.from({ length: eventCount(random) }, () => (random.chance(share) ? random.pick(short) : null));
}

test("each reader of a row group's attribute returns its values", LONG_RUN, () => {
  fuzz((random) => {
    const texts = randomTexts(random);
    const events = texts.length;
    const bytes = encodeColumn(createColumn(texts)!);
    const { codes, values } = decodeColumn(bytes, events);
    expect(Array.from(codes, (code) => values[code - 1] ?? null)).toEqual(texts);

    const dictionary = new Dictionary();
    const shared = dictionary.add(bytes.subarray(2 * events));
    expect(Array.from(codes, (code) => (code === 0 ? null : dictionary.get(shared[code]!)))).toEqual(texts);

    const part = random.pick(["", "x", "0", "😀", "\ufeff"]);
    const rows = [...texts.keys()].filter((row) => texts[row]?.includes(part));
    expect(findRows(bytes, events, part, () => true)).toEqual(rows);
  });
});

/** A copy with one byte changed, and perhaps without its end. */
function damaged(bytes: Buffer, random: Random): Buffer {
  const copy = Buffer.from(random.chance(0.3) ? bytes.subarray(0, random.below(bytes.length)) : bytes);
  const reach = random.chance(0.5) ? Math.min(20, copy.length) : copy.length;
  copy[random.below(reach)] = random.below(256);
  return copy;
}

/** An error fails one request, whereas a hang would stop the whole process. */
function outcomeOf(read: () => unknown): "returned" | "threw" {
  try {
    read();
    return "returned";
  } catch {
    return "threw";
  }
}

test("no reader hangs on a damaged column", LONG_RUN, () => {
  fuzz((random) => {
    const values = randomValues(random);
    const payloads = damaged(encodeCells(cellsOf(values), values.length).bytes, random);
    const texts = randomTexts(random);
    const attribute = damaged(encodeColumn(createColumn(texts)!), random);
    const listRows = randomListRows(random);
    const list = damaged(encodeListRows(listRows), random);
    const readers = [
      () => new PayloadList(list, listRows.length),
      () => pickList(list, Int32Array.from(listRows.keys())),
      () => new PayloadColumn(payloads, values.length),
      () => pickCells(payloads, Int32Array.from(values.keys())),
      () => decodeColumn(attribute, texts.length),
      () => findRows(attribute, texts.length, "x", () => true),
      () => new Dictionary().add(attribute.subarray(2 * texts.length)),
    ];
    for (const read of readers) expect(outcomeOf(read)).toBeOneOf(["returned", "threw"]);
  });
});
