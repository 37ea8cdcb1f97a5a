// One set of values at and just beyond each limit, for the round trips through every form in which Weir stores or sends an
// event. When you add a limit, add the values on both sides of it here. The limits are spelled out instead of imported,
// because events that are already stored keep their values if a limit changes.

import { type Random } from "./random.ts";

const words = (text: string): string[] => text.trim().split(/\s+/);
/** Texts with a length just below, at and just beyond each limit. */
const around = (limits: readonly number[], unit = "x"): string[] =>
  limits.flatMap((limit) => [limit - 1, limit, limit + 1].map((length) => unit.repeat(length)));

/** JSON numbers that filters and sums read. */
export const NUMBERS: readonly string[] = [
  ...words("0 -0 0.0 0e400 -0E-400 7 -3 1.50 1e2 1E+2 0.1 0.30000000000000004"),
  // The widths of a column's integers, a 32-bit float, and the magnitudes of terms.
  ...words("255 256 65535 65536 16777216 16777217 2147483648 4294967295 4294967296"),
  // A column's scaled integers have at most 15 digits and 9 decimal places.
  ...words("999999999999999 -999999999999999 1000000000000000 999999.999999999 1e-9 1e-10"),
  // Doubles: their exact integers, where they print an exponent, and the ends of their range.
  ...words("9007199254740991 9007199254740992 9007199254740993 1e20 1e21 1e-6 1e-7 9e99 1e100 99e99 1e-99"),
  ...words("1.7976931348623157e308 1.8e308 5e-324 2e-324"),
  // The exponent is at most 400 as it was sent, but not once the decimal point has moved.
  ...words("1e399 1e400 -1e400 10e399 1E+0000400 1e-400 0.01e-400 -0.001e-400"),
  // A filter's number has at most 38 digits, a column's 64, and a payload's 1,000 characters.
  ...around([38, 64], "9"),
  "9".repeat(1_000),
  `-${"9".repeat(995)}e400`,
  `1${"0".repeat(995)}e400`,
  `0.${"0".repeat(992)}1e-400`,
];

/** JSON numbers that make their payload unreadable. It is still stored and delivered. */
export const UNREADABLE_NUMBERS: readonly string[] = [
  ...words("1e401 1e-401 0e401 1e131072 1e99999999999999999999"),
  "9".repeat(1_001),
];

/** Texts that CloudEvents allows in an attribute. The longest takes 256 bytes, as a type may. */
const ATTRIBUTE_TEXTS: readonly string[] = [
  ...words(
    String.raw`x NULL null \N \ \\u0000 " ' {a,b} {…} % %00 * a,b a=b $1 __proto__ 1e400 1e999 1e1000 -0`,
  ),
  " padded ",
  "\ufeffmark",
  "\ufffd",
  "a\u2028b",
  "İΣς ß e\u0301",
  "😀",
  "\u{10fffd}",
  "é".repeat(128),
  // A word is cut after 64 UTF-16 units, which is inside this one's last letter.
  `${"a".repeat(63)}\u{10400}`,
];

/** JSON strings, as they are written. */
export const STRINGS: readonly string[] = [
  ...[...ATTRIBUTE_TEXTS, "", "\n\t", "\uffff", "19.90"].map((text) => JSON.stringify(text)),
  ...words(String.raw`"\u0000" "\u00001e400" "\ud800" "\udc00\ud800" "\\ud800" "\ud83d\ude00" "\/"`),
  // Terms keep strings of 32 characters, columns of 64, `number()` reads 100, and OpenSearch keeps 4,096.
  ...[...around([32, 64, 4_096]), ...around([100], "1"), ...around([32], "😀")].map((text) => `"${text}"`),
  `"${"€".repeat(4_095)}😀"`,
];

const nested = (depth: number, open: string, close: string): string =>
  `${open.repeat(depth)}1e400${close.repeat(depth)}`;
const members = (count: number): string =>
  `{${Array.from({ length: count }, (_, at) => `"m${at}":${at}`).join(",")}}`;

/** JSON values that are neither numbers nor strings. */
export const OTHER_VALUES: readonly string[] = [
  ...words(`null true false [] {} [1e400,"1e400"] {"":1e400} {"a":1,"a":1e400} {"__proto__":{"v":1e400}}`),
  ...words(String.raw`{"\u0000":1,"\ud800":2} {"a.b":1,"a[":2,"a=":3,"NULL":4,"\\":5,"\"":6}`),
  // Columns and terms have paths of 8 names, and a payload has at most 256 levels.
  ...[6, 7, 8, 255].map((depth) => nested(depth, '{"a":', "}")),
  nested(255, "[", "]"),
  // Columns have names of 128 characters and objects of 256 members, and OpenSearch has paths of 6,000 characters.
  ...around([128, 5_993], "€").map((name) => `{"${name}":"${"€".repeat(4_097)}"}`),
  members(256),
  members(257),
];

/** An event's payload, and the JSON value of `data.v` if filters can read one. */
interface Payload {
  readonly data: Buffer | undefined;
  readonly datacontenttype?: string;
  readonly value?: string;
}

const FORM = "application/x-www-form-urlencoded";
const withValue = (value: string): Payload => ({ data: Buffer.from(`{"v":${value}}`), value });
const unreadable = (value: string): Payload => ({ data: Buffer.from(`{"v":${value}}`) });
/** JSON of exactly this many bytes. */
const padded = (bytes: number): Payload => ({
  data: Buffer.from('{"v":1e400}'.padEnd(bytes)),
  value: "1e400",
});

const PAYLOADS: readonly Payload[] = [
  ...[...NUMBERS, ...STRINGS, ...OTHER_VALUES].map(withValue),
  ...UNREADABLE_NUMBERS.map(unreadable),
  unreadable(nested(256, "[", "]")),
  unreadable(nested(100_000, "[", "]")),
  unreadable("NaN"),
  { data: undefined },
  { data: Buffer.alloc(0) },
  { data: Buffer.from("1e400") },
  { data: Buffer.from([0, 0xff, 0xfe, 0x80]), datacontenttype: "application/octet-stream" },
  { data: Buffer.from([0x22, 0xed, 0xa0, 0x80, 0x22]) },
  { data: Buffer.from("\ufeffa\0b"), datacontenttype: "text/plain" },
  { data: Buffer.from('\ufeff{"v":1e400}'), value: "1e400" },
  { data: Buffer.from('\ufeff{"v":1e400}', "utf16le"), value: "1e400" },
  { data: Buffer.from("payload=%7B%22v%22%3A1e400%7D&%00=%ED%A0%80"), datacontenttype: FORM, value: "1e400" },
  // Terms cover payloads of 256 KiB. A group keeps 4,096 paths and 1,024 terms of an event, and an event has 16,384 terms.
  padded(256 * 1_024),
  padded(256 * 1_024 + 1),
  { data: Buffer.from(members(4_097)) },
  { data: Buffer.from(members(16_385)) },
  // One word that nearly fills an event.
  { data: Buffer.from("\u{10400}".repeat(250_000)), datacontenttype: "text/plain" },
];

/** The attributes of an event, other than its time. */
interface Attributes {
  readonly id?: string;
  readonly source?: string;
  readonly type?: string;
  readonly subject?: string;
  readonly extensions?: Readonly<Record<string, string>>;
}

/** Attributes at ingest's default limits, and around the 256 characters that a row group keeps. */
const LONG_ATTRIBUTES: readonly Attributes[] = [
  { id: "😀".repeat(128), source: `/${"%41".repeat(341)}`, type: "t".repeat(256), subject: "é".repeat(512) },
  ...around([255]).map((path) => ({ source: `/${path}` })),
  ...[...around([256]), ...around([128], "😀")].map((text) => ({ subject: text, extensions: { n: text } })),
  { extensions: { constructor: "c", 0: "zero" } },
  { extensions: { n: "", tags: ", ,a,,a", severitynumber: "1e400" } },
  { extensions: { ["n".repeat(40)]: "😀".repeat(1_024), tags: "t,".repeat(2_048) } },
  { extensions: Object.fromEntries(Array.from({ length: 64 }, (_, at) => [`e${at + 10}`, "1e999"])) },
];

/** An event that ingest accepts with its default limits, once it has a time. */
export interface AwkwardEvent extends Payload {
  readonly id: string;
  readonly source: string;
  readonly type: string;
  readonly subject: string | undefined;
  /** Sorted by name. */
  readonly extensions: ReadonlyMap<string, string>;
}

/** Events with every awkward payload and attribute. The seed decides their order, and which attributes meet which payload. */
export function awkwardEvents(random: Random): readonly AwkwardEvent[] {
  const payloads = shuffled(PAYLOADS, random);
  const texts = ATTRIBUTE_TEXTS.map((text) => ({
    id: text,
    type: text,
    subject: text,
    extensions: { n: text },
  }));
  const attributes: readonly Attributes[] = [...texts, ...LONG_ATTRIBUTES];
  const events = payloads.map((payload, at) => {
    const {
      id = `e${at}`,
      source = "/awkward",
      type = "awkward",
      subject,
      extensions = {},
    } = attributes[at] ?? {};
    return { ...payload, id, source, type, subject, extensions: sortedByName(extensions) };
  });
  return shuffled(events, random);
}

function sortedByName(extensions: Readonly<Record<string, string>>): ReadonlyMap<string, string> {
  return new Map(Object.entries(extensions).toSorted(([a], [b]) => (a < b ? -1 : 1)));
}

function shuffled<T>(items: readonly T[], random: Random): T[] {
  const left = [...items];
  return items.map(() => left.splice(random.below(left.length), 1)[0]!);
}
