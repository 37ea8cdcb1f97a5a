import { describe, expect, test } from "vitest";

import { parseTarget } from "./restart-target.ts";

describe("a restart target", () => {
  test("is a keyword, a time, or offsets by partition", () => {
    expect(parseTarget("stored")).toEqual({ target: { case: "stored", value: {} }, json: { stored: {} } });
    expect(parseTarget("2026-11-01T10:30:00.250+01:00")).toEqual({
      target: { case: "time", value: { seconds: 1_793_525_400n, nanos: 250_000_000 } },
      json: { time: "2026-11-01T09:30:00.250Z" },
    });
    expect(parseTarget("3=9007199254740993,0=0")).toEqual({
      target: {
        case: "explicit",
        value: {
          offsets: [
            { partition: 3, offset: 9_007_199_254_740_993n },
            { partition: 0, offset: 0n },
          ],
        },
      },
      json: {
        explicit: {
          offsets: [
            { partition: 3, offset: "9007199254740993" },
            { partition: 0, offset: "0" },
          ],
        },
      },
    });
  });

  test.for([
    undefined,
    "",
    "Stored",
    "3",
    "3=",
    "3=1,",
    "-1=0",
    "2026-11-01",
    "2026-11-01T09:30:00",
    "2026-13-01T00:00:00Z",
  ])("cannot be %j", (to) => {
    expect(() => parseTarget(to)).toThrow("--to must be");
  });

  test("cannot be a date that does not exist", () => {
    expect(() => parseTarget("2026-06-31T09:30:00Z")).toThrow("is not a valid date and time");
  });
});
