import { decodeBatchJson } from "#core/cloudevents/batch-json.ts";
import { decodeBatchProtobuf, encodeBatchProtobuf } from "#core/cloudevents/batch-protobuf.ts";
import { decodeHttpBinary } from "#core/cloudevents/http-binary.ts";
import { decodeKafkaRecord, type KafkaHeader } from "#core/cloudevents/kafka-binary.ts";
import { decodeStructuredJson } from "#core/cloudevents/structured-json.ts";
import { decodeStructuredProtobuf } from "#core/cloudevents/structured-protobuf.ts";
import { timestampFrom } from "#core/encoding/timestamp.ts";
import { concatBytes, encodeUtf8 } from "#core/encoding/utf8.ts";
import { type CloudEvent } from "#core/event.ts";

// Each ratio compares an input with one an eighth of its size, so linear time gives about 8 and quadratic time about 64.
const SMALL = 4_000;
const LARGE = 8 * SMALL;
const LIMIT = 30;
/** Shorter baselines are mostly timer noise. */
const MIN_BASELINE_MS = 0.2;

/** Prepares the work for an input of the given size. */
type Workload = (count: number) => () => unknown;

const EVENT: CloudEvent = {
  id: "1",
  source: "/s",
  type: "t",
  subject: "größe",
  time: timestampFrom(1_793_525_400, 120_000_000),
  datacontenttype: "text/plain",
  dataschema: "urn:x",
  extensions: new Map([["ext", "5"]]),
  data: { bytes: encodeUtf8("payload"), protoType: undefined },
};

/** The event in JSON, without its closing brace. */
const OPEN = '{"specversion":"1.0","id":"1","source":"/s","type":"t"';
/** Field 5, an entry: the key `name` and the value ce_string "x". */
function entry(name: string): Uint8Array {
  const key = encodeUtf8(name);
  return new Uint8Array([0x2a, key.length + 7, 0x0a, key.length, ...key, 0x12, 3, 0x1a, 1, 0x78]);
}
function flood(count: number, part: Uint8Array): Uint8Array {
  const whole = new Uint8Array(count * part.length);
  for (let at = 0; at < whole.length; at += part.length) whole.set(part, at);
  return whole;
}
function names(count: number): string[] {
  return Array.from({ length: count }, (_, at) => `a${at}`);
}

const json = (text: (count: number) => string) => (count: number) => {
  const bytes = encodeUtf8(text(count));
  return () => decodeStructuredJson(bytes);
};
const jsonBatch = (text: (count: number) => string) => (count: number) => {
  const bytes = encodeUtf8(text(count));
  return () => decodeBatchJson(bytes, count);
};
const protobuf = (make: (count: number) => Uint8Array) => (count: number) => {
  const bytes = make(count);
  return () => decodeStructuredProtobuf(bytes);
};

const WORKLOADS: readonly (readonly [name: string, Workload])[] = [
  ["JSON: unclosed brackets", json((n) => "[".repeat(n))],
  ["JSON: brackets within data", json((n) => `${OPEN},"data":${"[".repeat(n)}${"]".repeat(n)}}`)],
  ["JSON: objects within data", json((n) => `${OPEN},"data":${'{"a":'.repeat(n)}1${"}".repeat(n)}}`)],
  ["JSON: a number", json((n) => `${OPEN},"ext":${"9".repeat(n)}}`)],
  ["JSON: escapes", json((n) => `${OPEN},"ext":"${"\\u00e4".repeat(n)}"}`)],
  ["JSON: backslashes", json((n) => `${OPEN},"ext":"${"\\".repeat(n)}`)],
  ["JSON: spaces", json((n) => `${OPEN}${" ".repeat(n)},"ext":"${" ".repeat(n)}"}`)],
  [
    "JSON: members",
    json(
      (n) =>
        `${OPEN},${names(n)
          .map((name) => `"${name}":1`)
          .join()}}`,
    ),
  ],
  ["JSON: one member repeated", json((n) => `${OPEN}${',"ext":null'.repeat(n)}}`)],
  ["JSON: a name", json((n) => `${OPEN},"${"A".repeat(n)}":1}`)],
  ["JSON: a source", json((n) => `{"source":"${"/%41".repeat(n)}:["}`)],
  ["JSON: a media type", json((n) => `{"datacontenttype":"a/b${";a=b".repeat(n)}","data":1}`)],
  ["JSON: base64", json((n) => `${OPEN},"data_base64":"${"AAAA".repeat(n)}"}`)],
  ["JSON batch: events", jsonBatch((n) => `[${Array(n).fill(`${OPEN},"data":"ab"}`).join()}]`)],
  [
    "JSON batch: events, one not ASCII",
    jsonBatch((n) => `["ä",${Array(n).fill(`${OPEN},"data":1}`).join()}]`),
  ],
  ["JSON batch: numbers", jsonBatch((n) => `[${Array(n).fill(1).join()}]`)],
  ["protobuf: groups within groups", protobuf((n) => flood(n, new Uint8Array([0x7b])))],
  ["protobuf: groups", protobuf((n) => flood(n, new Uint8Array([0x7b, 0x7c])))],
  ["protobuf: unknown fields", protobuf((n) => flood(n, new Uint8Array([0x78, 1])))],
  ["protobuf: bytes with the high bit set", protobuf((n) => flood(n, new Uint8Array([0xff])))],
  ["protobuf: one attribute repeated", protobuf((n) => flood(n, entry("ext")))],
  ["protobuf: attributes", protobuf((n) => concatBytes(names(n).map(entry)))],
  ["protobuf: data repeated", protobuf((n) => flood(n, new Uint8Array([0x3a, 1, 0x61])))],
  ["protobuf: an Any in pieces", protobuf((n) => flood(n, new Uint8Array([0x42, 3, 0x12, 1, 0])))],
  [
    "protobuf batch: events",
    (n) => {
      const bytes = encodeBatchProtobuf(Array<CloudEvent>(n).fill(EVENT));
      return () => decodeBatchProtobuf(bytes, n);
    },
  ],
  [
    "HTTP: headers",
    (n) => {
      const headers = names(n).map((name) => [`ce-${name}`, "%41"] as const);
      return () => decodeHttpBinary(headers, new Uint8Array());
    },
  ],
  [
    "HTTP: a header's value",
    (n) => {
      const value = `"${"\\a %41".repeat(n)}"`;
      return () => decodeHttpBinary([["ce-a", value]], new Uint8Array());
    },
  ],
  [
    "Kafka: headers",
    (n) => {
      const headers = names(n).map((name) => [`ce_${name}`, encodeUtf8("ä")] as const);
      return () => decodeKafkaRecord({ headers: [["ce_specversion", null], ...headers], value: null });
    },
  ],
  [
    "Kafka: one ce_datacontenttype repeated",
    (n) => {
      const headers = Array<KafkaHeader>(n).fill(["ce_datacontenttype", encodeUtf8("a/b")]);
      const last = ["content-type", encodeUtf8("a/b")] as const;
      return () => decodeKafkaRecord({ headers: [["ce_specversion", null], ...headers, last], value: null });
    },
  ],
];

/** Checks that the CloudEvents decoders take linear time on worst-case input. */
export async function measure(): Promise<readonly { name: string; ratio: number; limit: number }[]> {
  return WORKLOADS.map(([name, prepare]) => ({ name, ratio: growthOf(prepare), limit: LIMIT }));
}

function growthOf(prepare: Workload): number {
  const [small, large] = [prepare(SMALL), prepare(LARGE)];
  const fastest = { small: Infinity, large: Infinity };
  const ratio = (): number => fastest.large / Math.max(fastest.small, MIN_BASELINE_MS);
  // A busy machine needs more rounds to get one uninterrupted run of each size.
  for (let round = 0; round < 5 || (round < 50 && ratio() >= LIMIT); round += 1) {
    fastest.small = Math.min(fastest.small, timeOf(small));
    fastest.large = Math.min(fastest.large, timeOf(large));
  }
  return ratio();
}

function timeOf(work: () => unknown): number {
  const start = performance.now();
  work();
  return performance.now() - start;
}
