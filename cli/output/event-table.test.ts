import { stripVTControlCharacters } from "node:util";
import { describe, expect, test } from "vitest";

import { cloudEvent, type CloudEventInit, type Event, Severity } from "../../sdk/index.ts";
import { createEventTable, createResultTable } from "./event-table.ts";

function found(init: Partial<CloudEventInit> = {}, severity: Severity = Severity.UNSPECIFIED): Event {
  const time = "2026-11-01T09:30:00.123456Z";
  const event = cloudEvent({ id: "order-17", source: "/shop", type: "com.acme.order.placed", time, ...init });
  const receiveTime = { $typeName: "google.protobuf.Timestamp", seconds: 0n, nanos: 1_000_000 };
  return { cloudEvent: event, severity, receiveTime } as Event;
}

describe("an event row", () => {
  test("has time, severity, type, source, subject and id", () => {
    const row = createEventTable(200).row(found({ subject: "s-1" }, Severity.WARN));
    expect(stripVTControlCharacters(row).trimEnd().split(/ {2,}/)).toEqual([
      "2026-11-01T09:30:00.123Z",
      "WARN",
      "com.acme.order.placed",
      "/shop",
      "s-1",
      "order-17",
    ]);
  });

  test("fits the terminal and keeps its columns aligned, whatever the content", () => {
    const long = "x".repeat(500);
    for (const columns of [80, 81, 120, 237]) {
      const table = createEventTable(columns);
      const row = stripVTControlCharacters(
        table.row(found({ id: long, source: long, type: long, subject: long })),
      );
      expect(row).toHaveLength(columns + "\n".length);
      const short = stripVTControlCharacters(table.row(found({ id: "ID", source: "/s", type: "t" })));
      expect(short.indexOf("ID")).toBe(row.lastIndexOf("  ") + 2);
    }
  });

  test("keeps the end of an id that does not fit", () => {
    const [a, b] = ["hello-1797724800-1", "hello-1797724800-2"].map((id) =>
      createEventTable(80).row(found({ id })),
    );
    expect(stripVTControlCharacters(a!)).toMatch(/…[\d-]+-1\n$/);
    expect(a).not.toBe(b);
  });

  test("replaces control and bidirectional characters", () => {
    const row = createEventTable(200).row(found({ subject: "a\u202eb\u2066", id: "1\u200f" }));
    expect(stripVTControlCharacters(row)).toMatch(/ a\ufffdb\ufffd +1\ufffd\n$/);
    const event = found();
    event.cloudEvent!.type = "a\u001b[2Jb\u009bc\n";
    expect(createEventTable(200).row(event)).toContain("  a\ufffd[2Jb\ufffdc\ufffd  ");
  });

  test("shows the receive time if the event has no time", () => {
    const event = found();
    delete event.cloudEvent!.attributes["time"];
    expect(stripVTControlCharacters(createEventTable(100).row(event))).toMatch(/^1970-01-01T00:00:00\.001Z /);
  });
});

test("a result table has one header, widens for later pages, and never truncates a name", () => {
  const table = createResultTable();
  const name = `events/${"n".repeat(100)}`;
  const pages = [{ type: "t" }, { type: "longer", subject: "s".repeat(50) }];
  const text = pages.map((init) => table([{ ...found(init, Severity.WARN), name }])).join("");
  expect(stripVTControlCharacters(text).split("\n")).toEqual([
    "TIME                      LEVEL  TYPE  SUBJECT  EVENT",
    `2026-11-01T09:30:00.123Z  WARN   t              ${name}`,
    `2026-11-01T09:30:00.123Z  WARN   longer  ${"s".repeat(39)}…  ${name}`,
    "",
  ]);
});
