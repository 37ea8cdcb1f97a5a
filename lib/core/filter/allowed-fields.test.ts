import { describe, expect, test } from "vitest";
import { parseFilter } from "./parse.ts";

const ALLOWED = ["id", "type", "time", "offset"];

describe("a filter restricted to some fields", () => {
  test("accepts the allowed fields", () => {
    for (const text of ['id = "1" OR type = "a.*"', "time >= now-1h offset > 5", "-type:*", ""]) {
      expect(parseFilter(text, ALLOWED)).toEqual(parseFilter(text));
    }
  });

  test("reports each other field and each full-text term with its position", () => {
    const text = 'type = "a" subject = "b" OR data.x > 5 ext.tenant:* -tags:eu word "a phrase" tipe = "c"';
    const parsed = parseFilter(text, ALLOWED);
    const violations = parsed.ok ? [] : parsed.violations;
    expect(
      violations.map(({ reason, metadata }) => [reason, text.slice(Number(metadata?.["position"]))[0]]),
    ).toEqual([
      ["INVALID_FILTER", "s"],
      ["INVALID_FILTER", "d"],
      ["INVALID_FILTER", "e"],
      ["INVALID_FILTER", "t"],
      ["INVALID_FILTER", "w"],
      ["INVALID_FILTER", '"'],
      ["INVALID_FILTER", "t"],
    ]);
    expect(violations.map(({ description }) => description)).toEqual([
      "At 11: The field subject is not supported here. Available fields: id, type, time, offset.",
      expect.stringMatching(/^At 28: The field data /),
      expect.stringMatching(/^At 39: The field ext /),
      expect.stringMatching(/^At 53: The field tags /),
      "At 61: Full-text search is not supported here.",
      "At 66: Full-text search is not supported here.",
      'At 77: Unknown field "tipe". Did you mean type?',
    ]);
  });
});
