import { describe, expect, test } from "vitest";

import { formatConsumerName, parseConsumerName } from "./name.ts";

describe("the name of a consumer group", () => {
  test.for(["weir.persist.v1", "a/b c", "ü:%", "consumers/x"])("gives %j back", (group) => {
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
  ])("%j is none", (name) => {
    expect(parseConsumerName(name)).toMatchObject({
      ok: false,
      violations: [{ field: "name", reason: "INVALID_NAME" }],
    });
  });
});
