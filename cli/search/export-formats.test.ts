import { parse } from "csv-parse/sync";
import { expect, test } from "vitest";
import { cloudEvent, type CloudEventInit, type Event } from "../../sdk/index.ts";
import { toJsonLine } from "../output/event-json.ts";
import { CSV_HEADER, hidesText, toCsvRow, toReadableLine } from "./export-formats.ts";

const TIME = "2026-11-01T10:30:00.50+01:00";

function stored(more: Partial<CloudEventInit>): Event {
  return {
    cloudEvent: cloudEvent({ id: "1", source: "/", type: "t", time: TIME, ...more }),
    timeText: TIME,
  } as Event;
}

test.each([
  [
    '{\n "n": 12345678901234567890, "s": "a \\" b"\n}',
    "application/json",
    '"data":{"n":12345678901234567890,"s":"a \\" b"}',
    true,
  ],
  ['{"amount":5}', undefined, '"data":{"amount":5}', true],
  ["{not json", "application/json", '"data":"{not json"', true],
  ["12", "text/plain", '"data":"12"', false],
  ["\0", "application/octet-stream", '"data_base64":"AA=="', false],
])("writes %j of type %s readably", (text, datacontenttype, member, isHidden) => {
  const event = stored({ data: Buffer.from(text), datacontenttype });
  expect(toReadableLine(event)).toContain(`,${member}}\n`);
  expect(JSON.parse(toReadableLine(event))).toMatchObject({ id: "1", time: TIME });
  expect(hidesText(event, toJsonLine(event))).toBe(isHidden);
});

test("writes CSV in which no cell is a formula", () => {
  const events = [
    stored({ id: "=1+1", subject: "@a;=b", data: ' -2,"x"\ny', extensions: { tenant: "acme" } }),
    stored({ data: Uint8Array.of(0x1b) }),
  ];
  expect(parse(CSV_HEADER + events.map(toCsvRow).join(""), { columns: true, bom: true })).toMatchObject([
    { id: "'=1+1", time: TIME, subject: "'@a;=b", data: `' -2,"x"\ny`, extensions_json: '{"tenant":"acme"}' },
    { id: "1", data: "", data_base64: "Gw==" },
  ]);
});
