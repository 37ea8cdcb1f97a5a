import { expect, test } from "vitest";
import { buildEvent } from "../testing/encoders.ts";
import { severityOf } from "./severity.ts";
import { tagsOf } from "./tags.ts";
import { type CloudEvent } from "../event.ts";

function event(extensions: Readonly<Record<string, string>>): CloudEvent {
  const all = { specversion: "1.0", id: "1", source: "/s", type: "t", ...extensions };
  const result = buildEvent({ attributes: Object.entries(all), data: undefined });
  if (!result.ok) throw new Error(JSON.stringify(result.violations));
  return result.value;
}

test("severitynumber is 1 to 24", () => {
  for (let number = 1; number <= 24; number += 1) {
    expect(severityOf(event({ severitynumber: String(number), severitytext: "strange" }))).toBe(number);
  }
});

test.each(["0", "25", "-1", "09", "1.0", " 9", "9 ", "INFO", "", "1e1"])(
  "severitynumber %j is not recognised, so severitytext applies",
  (severitynumber) => {
    expect(severityOf(event({ severitynumber }))).toBeUndefined();
    expect(severityOf(event({ severitynumber, severitytext: "WARN" }))).toBe(13);
  },
);

test("severitytext accepts OpenTelemetry's short names, ignoring case", () => {
  const names = ["TRACE", "DEBUG", "INFO", "WARN", "ERROR", "FATAL"];
  names.forEach((name, range) => {
    expect(severityOf(event({ severitytext: name }))).toBe(range * 4 + 1);
    expect(severityOf(event({ severitytext: name.toLowerCase() }))).toBe(range * 4 + 1);
    for (const step of [2, 3, 4])
      expect(severityOf(event({ severitytext: `${name}${step}` }))).toBe(range * 4 + step);
  });
});

test.each([
  ["syslog", "debug info notice warning err crit alert emerg", [5, 9, 10, 13, 17, 18, 19, 21]],
  ["RFC 5424", "Informational Error Emergency", [9, 17, 21]],
  ["Python", "DEBUG INFO WARNING ERROR CRITICAL", [5, 9, 13, 17, 21]],
  ["java.util.logging", "FINEST FINER FINE CONFIG INFO WARNING SEVERE", [1, 5, 6, 7, 9, 13, 17]],
  [".NET", "Trace Verbose Debug Information Warning Error Critical", [1, 5, 5, 9, 13, 17, 21]],
  ["Zap", "debug info warn error dpanic panic fatal", [5, 9, 13, 17, 18, 19, 21]],
])("severitytext accepts the levels of %s", (_, levels, numbers) => {
  expect(levels.split(" ").map((severitytext) => severityOf(event({ severitytext })))).toEqual(numbers);
});

test.each(["WARNING2", "INFO1", "INFO5", "INFO 2", "", "ınfo", "loud", "constructor"])(
  "severitytext %j is not recognised",
  (severitytext) => {
    expect(severityOf(event({ severitytext }))).toBeUndefined();
  },
);

test("an event without either has no severity", () => {
  expect(severityOf(event({}))).toBeUndefined();
});

test("tags are split at commas and trimmed, keeping their order and dropping empty ones", () => {
  expect(tagsOf(event({}))).toEqual([]);
  expect(tagsOf(event({ tags: "" }))).toEqual([]);
  expect(tagsOf(event({ tags: " b, a b ,,c,b, " }))).toEqual(["b", "a b", "c", "b"]);
});
