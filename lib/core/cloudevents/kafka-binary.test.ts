import { describe, expect, test } from "vitest";
import { type CloudEvent } from "../event.ts";
import { decodeKafkaBinding, encodeKafkaBinary, type RecordHeader } from "./kafka-binary.ts";
import { asReceived } from "../testing/record-message.ts";
import { type Result } from "../reason.ts";
import { encodeStructuredProtobuf } from "../testing/encoders.ts";
import { encodeUtf8 } from "../encoding/utf8.ts";

function header(name: string, value: string): RecordHeader {
  return [name, encodeUtf8(value)];
}

const REQUIRED = [
  header("ce_specversion", "1.0"),
  header("ce_id", "1"),
  header("ce_source", "/s"),
  header("ce_type", "t"),
];
const STRUCTURED = header("content-type", "application/cloudevents+json; charset=UTF-8");
const PROTOBUF = header("content-type", "application/cloudevents+protobuf");
const EVENT = encodeUtf8('{"specversion":"1.0","id":"2","source":"/s","type":"t","data":{"n":1.0}}');

function valueOf(result: Result<CloudEvent>): CloudEvent {
  if (!result.ok) throw new Error(JSON.stringify(result.violations));
  return result.value;
}

function decode(headers: readonly RecordHeader[], value: Uint8Array | null = null): CloudEvent {
  return valueOf(decodeKafkaBinding({ headers: [...REQUIRED, ...headers], value }));
}

function violationsOf(headers: readonly RecordHeader[], value: Uint8Array | null = null): string[] {
  const result = decodeKafkaBinding({ headers, value });
  return result.ok ? [] : result.violations.map(({ field, reason }) => `${field} ${reason}`);
}

describe("Kafka binding § 3, content modes", () => {
  test("a CloudEvents media type means structured mode, regardless of case and other headers", () => {
    for (const type of ["application/cloudevents+json", "Application/CLOUDEVENTS+Json;charset=utf-8"]) {
      expect(
        valueOf(decodeKafkaBinding({ headers: [...REQUIRED, header("content-type", type)], value: EVENT }))
          .id,
      ).toBe("2");
    }
  });

  test("a record with no CloudEvents media type and no ce_specversion is UNKNOWN_MODE", () => {
    expect(violationsOf([])).toEqual([" UNKNOWN_MODE"]);
    expect(violationsOf([header("content-type", "application/json"), header("ce_id", "1")], EVENT)).toEqual([
      " UNKNOWN_MODE",
    ]);
    // Names are case-sensitive on Kafka.
    expect(violationsOf([header("CE_SPECVERSION", "1.0")], EVENT)).toEqual([" UNKNOWN_MODE"]);
  });

  test("a JSON event is recognised without a content type, or as plain JSON", () => {
    const declared = decodeKafkaBinding({ headers: [STRUCTURED], value: EVENT });
    for (const headers of [[], [header("content-type", "application/json; charset=utf-8")]]) {
      expect(decodeKafkaBinding({ headers, value: EVENT })).toEqual(declared);
      expect(violationsOf(headers, encodeUtf8('{"specversion":"1.0","source":"/s","type":"t"}'))).toEqual([
        "id INVALID_ATTRIBUTES",
      ]);
      for (const other of ['{"id":"1","source":"/s","type":"t"}', '["specversion"]', "specversion", ""])
        expect(violationsOf(headers, encodeUtf8(other))).toEqual([" UNKNOWN_MODE"]);
    }
    expect(violationsOf([header("content-type", "text/plain")], EVENT)).toEqual([" UNKNOWN_MODE"]);
  });

  test("an unknown format is UNKNOWN_MODE, and so is a batch, which the binding does not define", () => {
    for (const type of [
      "application/cloudevents+avro",
      "application/cloudevents",
      "application/cloudevents-batch+json",
    ]) {
      expect(violationsOf([...REQUIRED, header("content-type", type)], EVENT)).toEqual([" UNKNOWN_MODE"]);
    }
  });
});

describe("Kafka binding § 3.2, binary mode", () => {
  test("§ 3.2.1: content-type is the datacontenttype", () => {
    expect(decode([header("content-type", "application/avro")], new Uint8Array()).datacontenttype).toBe(
      "application/avro",
    );
    const repeated = ["content-type", "ce_datacontenttype", "ce_datacontenttype"].map((name) =>
      header(name, "a/b"),
    );
    expect(decode(repeated, new Uint8Array()).datacontenttype).toBe("a/b");
    expect(decode([header("ce_datacontenttype", "a/b")], new Uint8Array()).datacontenttype).toBe("a/b");
    for (const headers of [
      [header("ce_datacontenttype", "no media type")],
      [["ce_datacontenttype", null] as const],
      [header("ce_datacontenttype", "a/b"), header("ce_datacontenttype", "a/c")],
      [header("ce_datacontenttype", "a/b"), header("content-type", "a/c")],
    ]) {
      expect(violationsOf([...REQUIRED, ...headers])).toEqual(["datacontenttype INVALID_ATTRIBUTES"]);
    }
    expect(violationsOf([...REQUIRED, header("content-type", "a/b"), header("content-type", "a/b")])).toEqual(
      ["datacontenttype INVALID_ATTRIBUTES"],
    );
  });

  test("§ 3.2.2: the value is the data; null means no data, and empty means an empty payload", () => {
    const bytes = new Uint8Array([0xff, 0]);
    expect(decode([], bytes).data).toEqual({ bytes, protoType: undefined });
    expect(decode([], new Uint8Array()).data).toEqual({ bytes: new Uint8Array(), protoType: undefined });
    expect(decode([]).data).toBeUndefined();
    expect(encodeKafkaBinary(decode([])).value).toBeNull();
    expect(encodeKafkaBinary(decode([], new Uint8Array())).value).toEqual(new Uint8Array());
  });

  test("§ 3.2.3: attributes are ce_ headers in UTF-8, and other headers are ignored", () => {
    const event = decode([
      header("ce_subject", "größe 😀 %41"),
      header("ce_ext", ""),
      header("traceparent", "00-1"),
      ["weir-principal", null],
      ["x", new Uint8Array([0xff])],
    ]);
    expect(event.subject).toBe("größe 😀 %41");
    expect([...event.extensions]).toEqual([["ext", ""]]);
    expect(asReceived(encodeKafkaBinary(event)).headers).toEqual([
      ...REQUIRED,
      header("ce_subject", "größe 😀 %41"),
      header("ce_ext", ""),
    ]);
  });

  test("§ 3.2.3: null or non-UTF-8 values and repeated or invalid names are rejected", () => {
    expect(violationsOf([...REQUIRED, ["ce_x", new Uint8Array([0xff])], ["ce_y", null]])).toEqual([
      "x INVALID_ATTRIBUTES",
      "y INVALID_ATTRIBUTES",
    ]);
    for (const text of ["a\n", "\x7f", "\u0085", "\uffff", "\ufdd0"]) {
      expect(violationsOf([...REQUIRED, header("ce_x", text)])).toEqual(["x INVALID_ATTRIBUTES"]);
    }
    expect(violationsOf([...REQUIRED, header("ce_id", "1")])).toEqual(["id INVALID_ATTRIBUTES"]);
    expect(violationsOf([...REQUIRED, header("ce_X", "1"), header("ce_", "1")])).toEqual([
      "X INVALID_ATTRIBUTES",
      " INVALID_ATTRIBUTES",
    ]);
    expect(violationsOf([...REQUIRED, ["content-type", null]])).toEqual([
      "datacontenttype INVALID_ATTRIBUTES",
    ]);
    expect(violationsOf([header("ce_specversion", "0.3")])).toEqual([
      "specversion INVALID_ATTRIBUTES",
      "id INVALID_ATTRIBUTES",
      "source INVALID_ATTRIBUTES",
      "type INVALID_ATTRIBUTES",
    ]);
  });
});

describe("Kafka binding § 3.3, structured mode", () => {
  test("§ 3.3.2: the value is the event in the JSON format", () => {
    const event = valueOf(decodeKafkaBinding({ headers: [STRUCTURED], value: EVENT }));
    expect(event.data?.bytes).toEqual(encodeUtf8('{"n":1.0}'));
    expect(violationsOf([STRUCTURED], encodeUtf8("{}"))).toEqual([
      "specversion INVALID_ATTRIBUTES",
      "id INVALID_ATTRIBUTES",
      "source INVALID_ATTRIBUTES",
      "type INVALID_ATTRIBUTES",
    ]);
  });

  test("§ 3.3.2: the value is the event in the protobuf format", () => {
    const event: CloudEvent = {
      ...decode([header("ce_ext", "5")]),
      data: { bytes: new Uint8Array([0xff]), protoType: "a.B" },
    };
    const value = encodeStructuredProtobuf(event);
    for (const type of ["application/cloudevents+protobuf", "Application/CloudEvents+PROTOBUF; v=1"]) {
      expect(valueOf(decodeKafkaBinding({ headers: [header("content-type", type)], value }))).toEqual(event);
    }
    expect(violationsOf([PROTOBUF], EVENT)).toEqual([" MALFORMED"]);
  });

  test("§ 3.3.2: a record without a value is MALFORMED, and an empty protobuf value lacks required attributes", () => {
    expect(violationsOf([STRUCTURED])).toEqual([" MALFORMED"]);
    expect(violationsOf([STRUCTURED], new Uint8Array())).toEqual([" MALFORMED"]);
    expect(violationsOf([PROTOBUF])).toEqual([" MALFORMED"]);
    expect(violationsOf([PROTOBUF], new Uint8Array())).toContain("id INVALID_ATTRIBUTES");
  });

  test("§ 3.3.1: a repeated content-type is MALFORMED", () => {
    expect(violationsOf([STRUCTURED, STRUCTURED], EVENT)).toEqual([" MALFORMED"]);
    expect(violationsOf([PROTOBUF, STRUCTURED], EVENT)).toEqual([" MALFORMED"]);
  });

  test("§ 3.3.3: ce_ headers are ignored", () => {
    const headers = [STRUCTURED, header("ce_id", "other"), header("ce_X", "")];
    expect(valueOf(decodeKafkaBinding({ headers, value: EVENT })).id).toBe("2");
  });

  test("is used for an event whose payload is a CloudEvent, with the type URL in a header", () => {
    const event: CloudEvent = {
      ...decode([]),
      datacontenttype: "application/CloudEvents+protobuf",
      data: { bytes: new Uint8Array([0xff]), protoType: "type.googleapis.com/io.cloudevents.v1.CloudEvent" },
    };
    const record = asReceived(encodeKafkaBinary(event));
    expect(record.headers[0]).toEqual(header("content-type", "application/cloudevents+json"));
    expect(valueOf(decodeKafkaBinding(record))).toEqual(event);
  });
});

describe("the header weir-data-type", () => {
  test("carries the type URL of proto_data", () => {
    const event = decode([header("weir-data-type", "type.googleapis.com/a.B")], new Uint8Array([1]));
    expect(event.data).toEqual({ bytes: new Uint8Array([1]), protoType: "type.googleapis.com/a.B" });
  });

  test("is rejected if there is no data, if it is repeated, or if it is not a type URL", () => {
    const type = header("weir-data-type", "a.B");
    const value = new Uint8Array([1]);
    expect(violationsOf([...REQUIRED, type])).toEqual(["data INVALID_DATA"]);
    expect(violationsOf([...REQUIRED, type, type], value)).toEqual(["data INVALID_DATA"]);
    expect(violationsOf([...REQUIRED, ["weir-data-type", null]], value)).toEqual(["data INVALID_DATA"]);
    expect(violationsOf([...REQUIRED, ["weir-data-type", new Uint8Array([0xff])]], value)).toEqual([
      "data INVALID_DATA",
    ]);
    for (const text of ["", "a B"]) {
      expect(violationsOf([...REQUIRED, header("weir-data-type", text)], value)).toEqual([
        "data INVALID_DATA",
      ]);
    }
  });
});
