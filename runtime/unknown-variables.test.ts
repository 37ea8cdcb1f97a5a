import { describe, expect, it } from "vitest";

import { unknownVariables } from "./config.ts";

describe("unknownVariables", () => {
  it("names unknown variables and suggests a similar setting", () => {
    expect(
      unknownVariables({ WEIR_PROT: "1", WEIR_PORT: "1", PATH: "/bin", WEIR_QQQQQQQQQQQQQ: "" }),
    ).toEqual([
      "WEIR_PROT is not a setting and is ignored; did you mean WEIR_PORT?",
      "WEIR_QQQQQQQQQQQQQ is not a setting and is ignored",
    ]);
  });

  it.each([
    ["WEIR_FOO", undefined],
    ["WEIR_", undefined],
    ["WEIR_HOTS", "WEIR_HOST"],
    ["WEIR_PORTS", "WEIR_PORT"],
    ["WEIR_MAX_STREAM", "WEIR_MAX_STREAMS"],
    ["WEIR_READ_LIMIT_MB", "WEIR_READ_LIMIT"],
  ])("suggests only close matches: %s", (name, meant) => {
    const hint = meant === undefined ? "" : `; did you mean ${meant}?`;
    expect(unknownVariables({ [name]: "1" })).toEqual([`${name} is not a setting and is ignored${hint}`]);
  });

  it("ignores the variables of the launcher, the tests and the CLI", () => {
    const foreign = {
      WEIR_TEST_KAFKA_BROKERS: "x",
      WEIR_DEV_HOME: "y",
      WEIR_URL: "z",
      WEIR_WORKERS_URL: "w",
      WEIR_TOKEN: "t",
    };
    expect(unknownVariables(foreign)).toEqual([]);
    expect(unknownVariables({ WEIR_TOKENS: "t" })).toHaveLength(1);
  });
});
