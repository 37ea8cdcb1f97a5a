import { expect, test } from "vitest";

import { cloudEvent, dataOf, type Event, parseCloudEvent } from "../../sdk/index.ts";
import { toJsonLine } from "./event-json.ts";

test("keeps the time as the producer wrote it", () => {
  const event = cloudEvent({ id: "1", source: "/shop", type: "t", time: "2026-11-01T09:30:00.123456789Z" });
  const lineWith = (timeText: string): unknown =>
    JSON.parse(toJsonLine({ cloudEvent: event, timeText } as Event));
  expect(lineWith("2026-11-01T15:00:00.1234567891+05:30")).toMatchObject({
    time: "2026-11-01T15:00:00.1234567891+05:30",
  });
  expect(lineWith("")).toMatchObject({ time: "2026-11-01T09:30:00.123456789Z" });
});

test.for([
  ["text/plain", "It\u0092s \u009b2J\u007f", "data"],
  ["application/json", '{"a":"\u009b2J"}', "data_base64"],
] as const)(
  "a line with %s data has no control characters, and keeps the payload byte for byte",
  ([datacontenttype, data, member]) => {
    const event = cloudEvent({ id: "1", source: "/", type: "t", time: new Date(), datacontenttype, data });
    const line = toJsonLine({ cloudEvent: event, timeText: "" } as Event);
    expect(line).toMatch(/^\P{Cc}*\n$/u);
    expect(JSON.parse(line)).toHaveProperty(member);
    expect(dataOf(parseCloudEvent(line).event)).toEqual(new TextEncoder().encode(data));
  },
);
