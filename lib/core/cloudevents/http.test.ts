import { describe, expect, test } from "vitest";
import { type CloudEvent } from "../event.ts";
import { decodeHttp, type HttpEvents } from "./http.ts";
import { type HttpHeaders } from "./http-binary.ts";
import { encodeStructuredJson, STRUCTURED_JSON } from "./structured-json.ts";
import { STRUCTURED_PROTOBUF } from "./structured-protobuf.ts";
import {
  BATCH_JSON,
  BATCH_PROTOBUF,
  encodeBatchJson,
  encodeBatchProtobuf,
  encodeStructuredProtobuf,
} from "../testing/encoders.ts";
import { encodeUtf8 } from "../encoding/utf8.ts";

const EVENT: CloudEvent = {
  id: "1",
  source: "/s",
  type: "t",
  subject: "größe",
  time: undefined,
  datacontenttype: "application/json",
  dataschema: undefined,
  extensions: new Map([["ext", "5"]]),
  data: { bytes: encodeUtf8('{"n": 1.0}'), protoType: undefined },
};
const DECODED = { ok: true, value: EVENT };
const ATTRIBUTES: HttpHeaders = [
  ["ce-specversion", "1.0"],
  ["ce-id", "2"],
  ["ce-source", "/s"],
  ["ce-type", "t"],
];

function decode(contentType: string | readonly string[], body: Uint8Array): ReturnType<typeof decodeHttp> {
  const types = [contentType].flat().map((value) => ["content-type", value] as const);
  return decodeHttp([...ATTRIBUTES, ...types], body, { maxEvents: 2 });
}

function valueOf(result: ReturnType<typeof decodeHttp>): HttpEvents {
  if (!result.ok) throw new Error(JSON.stringify(result.violations));
  return result.value;
}

function reasonOf(result: ReturnType<typeof decodeHttp>): string {
  return result.ok ? "" : result.violations.map(({ field, reason }) => field + reason).join();
}

describe("HTTP binding § 3, the content type determines the content mode", () => {
  test.each([
    ["json", [STRUCTURED_JSON, "Application/CloudEvents+JSON", `${STRUCTURED_JSON}; charset=UTF-8`]],
    ["protobuf", [STRUCTURED_PROTOBUF, "APPLICATION/CLOUDEVENTS+PROTOBUF;v=1"]],
  ])("§ 3.2: one event in %s, regardless of case, parameters and ce- headers", (format, types) => {
    const body = format === "json" ? encodeStructuredJson(EVENT) : encodeStructuredProtobuf(EVENT);
    for (const type of types) {
      expect(valueOf(decode(type, body))).toEqual({ mode: "structured", format, event: DECODED });
    }
  });

  test.each([
    ["json", [BATCH_JSON, "Application/CloudEvents-Batch+JSON", `${BATCH_JSON} ;charset="utf-8"`]],
    ["protobuf", [BATCH_PROTOBUF, "application/CLOUDEVENTS-batch+Protobuf; a=b"]],
  ])("§ 3.3: a batch in %s", (format, types) => {
    const body = format === "json" ? encodeBatchJson([EVENT, EVENT]) : encodeBatchProtobuf([EVENT, EVENT]);
    for (const type of types) {
      expect(valueOf(decode(type, body))).toEqual({ mode: "batch", format, events: [DECODED, DECODED] });
    }
  });

  test("§ 3.1: any other content type, or none, means binary mode if ce-specversion is present", () => {
    const body = encodeUtf8("<a/>");
    for (const type of ["text/xml", "application/vnd.cloudevents+json", []]) {
      const read = valueOf(decode(type, body));
      expect(read).toMatchObject({
        mode: "binary",
        event: { ok: true, value: { id: "2", data: { bytes: body } } },
      });
    }
  });

  test("a message that is not a CloudEvent is UNKNOWN_MODE, and an unknown format is UNSUPPORTED_MEDIA_TYPE", () => {
    const body = encodeStructuredJson(EVENT);
    const plain: HttpHeaders = [
      ["content-type", "application/json"],
      ["ce-id", "1"],
    ];
    expect(reasonOf(decodeHttp(plain, body, { maxEvents: 1 }))).toBe("UNKNOWN_MODE");
    expect(reasonOf(decode("application/cloudeventsx+json", body))).toBe("UNKNOWN_MODE");
    for (const type of ["+avro", "-batch+avro", "", "-batch", "+json+x"]) {
      expect(reasonOf(decode(`application/cloudevents${type}`, body))).toBe("UNSUPPORTED_MEDIA_TYPE");
    }
  });

  test("a repeated content type is rejected in every mode", () => {
    const body = encodeStructuredJson(EVENT);
    for (const type of [STRUCTURED_JSON, STRUCTURED_PROTOBUF, BATCH_JSON, BATCH_PROTOBUF]) {
      expect(reasonOf(decode([type, type], body))).toBe("MALFORMED");
      expect(reasonOf(decode([type, "text/plain"], body))).toBe("MALFORMED");
    }
    expect(valueOf(decode(["text/plain", STRUCTURED_JSON], body))).toMatchObject({
      mode: "binary",
      event: { ok: false, violations: [{ field: "datacontenttype", reason: "INVALID_ATTRIBUTES" }] },
    });
  });
});

test("§ 3.2.3: a structured event's attributes come from its body, never from headers", () => {
  const body = encodeUtf8('{"specversion":"1.0","source":"/s","type":"t"}');
  expect(valueOf(decode(STRUCTURED_JSON, body))).toMatchObject({
    event: { ok: false, violations: [{ field: "id", reason: "INVALID_ATTRIBUTES" }] },
  });
});

test("§ 3.3.2: a batch may be empty, and each of its events must have specversion 1.0", () => {
  expect(valueOf(decode(BATCH_JSON, encodeUtf8("[]")))).toMatchObject({ events: [] });
  const body = encodeUtf8('[{"specversion":"0.3","id":"1","source":"/s","type":"t"}]');
  expect(valueOf(decode(BATCH_JSON, body))).toMatchObject({
    events: [{ ok: false, violations: [{ field: "specversion", reason: "INVALID_ATTRIBUTES" }] }],
  });
});

test("a batch with too many events is rejected as a whole", () => {
  const many = [EVENT, EVENT, EVENT];
  expect(reasonOf(decode(BATCH_JSON, encodeBatchJson(many)))).toBe("TOO_LARGE");
  expect(reasonOf(decode(BATCH_PROTOBUF, encodeBatchProtobuf(many)))).toBe("TOO_LARGE");
});
