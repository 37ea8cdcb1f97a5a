import { describe, expect, test } from "vitest";

import { formatConsumerName, parseConsumerName } from "./name.ts";

describe("consumer group names", () => {
  test.for(["weir.persist.v1", "a/b c", "ü:%", "consumers/x"])("round-trips %j", (group) => {
    expect(parseConsumerName(formatConsumerName(group))).toEqual({ ok: true, value: group });
  });

  test.for([
    "",
    "consumers/",
    "weir.persist.v1",
    "consumers/a/b",
    "consumers/%",
    "consumers/%00",
    "Consumers/a",
  ])("rejects %j", (name) => {
    expect(parseConsumerName(name)).toMatchObject({
      ok: false,
      violations: [{ field: "name", reason: "INVALID_NAME" }],
    });
  });
});
