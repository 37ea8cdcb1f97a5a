import { create } from "@bufbuild/protobuf";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { encodeStructuredJson } from "../../lib/core/cloudevents/structured-json.ts";
import { EventSchema } from "../gen/weir/v1/event_pb.ts";
import { cloudEvent } from "./cloud-event.ts";
import { attributeOf, dataOf } from "./read-message.ts";
import { formatCloudEvent, parseCloudEvent } from "./json-event.ts";

const text = (bytes: Uint8Array | undefined): string => new TextDecoder().decode(bytes);
const encoded = (json: string): Uint8Array => new TextEncoder().encode(json);
const indented = (json: string): string => JSON.stringify(JSON.parse(json), undefined, "\r\n\t");

test("parses every attribute, and keeps JSON data exactly as written", () => {
  const data = '{"total": 12345678901234567890, "rate": 1.0e3, "rate": null}';
  const { event } = parseCloudEvent(`{"specversion":"1.0","id":"1","source":"/shop","type":"t","subject":"s",
    "time":"2026-11-01T10:30:00.123456789+01:00","dataschema":"https://a.example/s","flag":true,"n":-7,"data":${data}}`);
  expect([event?.id, event?.source, event?.specVersion, event?.type]).toEqual(["1", "/shop", "1.0", "t"]);
  const names = ["subject", "time", "datacontenttype", "dataschema", "flag", "n", "id"];
  expect(names.map((name) => attributeOf(event, name))).toEqual([
    "s",
    "2026-11-01T10:30:00.123456789+01:00",
    "application/json",
    "https://a.example/s",
    "true",
    "-7",
    undefined,
  ]);
  expect(text(dataOf(event))).toBe(data);
});

test.each([
  ["2026-11-01T09:30:00Z", "ceTimestamp"],
  ["2026-11-01T09:30:00.500Z", "ceTimestamp"],
  ["2026-11-01T09:30:54.5Z", "ceString"],
  ["2026-11-01T09:30:54.5+00:00", "ceString"],
  ["2026-11-01T09:30:54-00:00", "ceString"],
  ["2026-11-01t09:30:54z", "ceString"],
  ["2026-11-01T09:30:54.1234567890123Z", "ceString"],
])("keeps the text of the time %s, as a %s", (time, form) => {
  const json = `{"specversion":"1.0","id":"1","source":"/","type":"t","time":"${time}"}`;
  const { event } = parseCloudEvent(json);
  expect([event?.attributes["time"]?.attr.case, attributeOf(event, "time")]).toEqual([form, time]);
  expect(formatCloudEvent(event!)).toBe(json);
});

test("formats a stored event with the time that the producer wrote", () => {
  const timeText = "2027-01-04T23:30:00.120+05:30";
  const message = cloudEvent({ id: "1", source: "/", type: "t", time: new Date(timeText) });
  const line = formatCloudEvent(create(EventSchema, { cloudEvent: message, timeText }));
  expect(JSON.parse(line)).toMatchObject({ id: "1", time: timeText });
});

test("parses base64 data, and distinguishes no data from empty data", () => {
  const read = (member: string): Uint8Array | undefined =>
    dataOf(parseCloudEvent(`{"specversion":"1.0","id":"1","source":"/","type":"t"${member}}`).event);
  expect(read(',"data_base64":"AP8="')).toEqual(new Uint8Array([0x00, 0xff]));
  expect(read(',"data_base64":""')).toEqual(new Uint8Array());
  expect(read("")).toBeUndefined();
});

test("reports every violation", () => {
  const { event, violations } = parseCloudEvent('{"specversion":"0.3","id":"","source":"/","Bad":1}');
  expect(event).toBeUndefined();
  expect(violations?.map(({ field }) => field).toSorted()).toEqual(["Bad", "id", "specversion", "type"]);
  expect(parseCloudEvent("[]").violations).toMatchObject([{ field: "", reason: "MALFORMED" }]);
  expect(parseCloudEvent(new Uint8Array([0xff])).violations).toMatchObject([{ reason: "MALFORMED" }]);
});

test("round-trips any data", async () => {
  await fc.assert(
    fc.property(fc.uint8Array(), fc.string({ unit: "grapheme-ascii", minLength: 1 }), (bytes, id) => {
      const event = {
        id,
        source: "/",
        type: "t",
        subject: undefined,
        time: undefined,
        datacontenttype: undefined,
        dataschema: undefined,
        extensions: new Map(),
        data: { bytes, protoType: undefined },
      };
      const read = parseCloudEvent(encodeStructuredJson(event)).event;
      expect([read?.id, dataOf(read)]).toEqual([id, bytes]);
    }),
  );
});

test("formats any event as one line that parses back byte for byte", async () => {
  const types = [undefined, "application/json", "text/plain", "application/octet-stream"];
  const payloads = fc.oneof(
    fc.uint8Array(),
    fc.json().map(encoded),
    fc.json().map((json) => encoded(indented(json))),
  );
  await fc.assert(
    fc.property(
      fc.constantFrom(...types),
      fc.option(payloads, { nil: undefined }),
      (datacontenttype, data) => {
        const event = cloudEvent({
          id: "1",
          source: "/s",
          type: "t",
          time: "2026-11-01T09:30:00.123456789Z",
          subject: 'a "b" ü',
          dataschema: "https://a.example/s",
          extensions: { flag: true, n: -7, at: new Date(0) },
          datacontenttype,
          data,
        });
        const line = formatCloudEvent(event);
        expect(line).not.toMatch(/[\n\r]/);
        const read = parseCloudEvent(line).event;
        const names = ["subject", "time", "dataschema", "datacontenttype", "flag", "n", "at"];
        expect(names.map((name) => attributeOf(read, name))).toEqual(
          names.map((name) => attributeOf(event, name)),
        );
        expect([read?.id, read?.source, read?.type, dataOf(read)]).toEqual(["1", "/s", "t", dataOf(event)]);
      },
    ),
  );
});

test("throws with the violations when formatting an invalid event", () => {
  const event = cloudEvent({ id: "", source: "/", type: "", time: new Date() });
  expect(() => formatCloudEvent(event)).toThrow(/id.*type/i);
});

test("never throws", async () => {
  await fc.assert(
    fc.property(fc.oneof(fc.string(), fc.uint8Array(), fc.json()), (input) => {
      const { event, violations = [] } = parseCloudEvent(input);
      expect(event === undefined ? violations.length : 1).toBeGreaterThan(0);
    }),
  );
});
