import { expect, it } from "vitest";

import { loadConfig } from "../config.ts";

const outboxesOf = (value: string) => loadConfig(["outbox"], { WEIR_OUTBOXES: value }).outbox.outboxes;

it("reads id=URL pairs in order of id", () => {
  expect(outboxesOf("")).toEqual([]);
  expect(outboxesOf("a=postgres://a,,b=postgres://b, c = postgres://c,")).toHaveLength(3);
  expect(outboxesOf("shop=postgres://a/shop?sslmode=require, billing = postgresql://b/x")).toEqual([
    { id: "billing", url: "postgresql://b/x" },
    { id: "shop", url: "postgres://a/shop?sslmode=require" },
  ]);
});

it.each([
  ["postgres://u:hunter2@a/shop", "id=URL pairs"],
  ["Shop=postgres://u:hunter2@a/shop", "id=URL pairs"],
  ["shop=postgres://u:hunter2#x@a/shop", "# as %23"],
  ["shop=postgres://u:hunter2@a:5432,b:5432/shop", "several hosts"],
  ["billing=postgres://c/x,shop=postgres://u:hunter2@a,b?sslmode=require", "several hosts"],
  ["shop=postgres://u:hunter2@a%2Cb/shop", "several hosts"],
  ["shop=postgres://u:hunter2@a,postgres://b/shop", "id=URL pairs"],
  ["shop=mysql://u:hunter2@a/shop", "id=URL pairs"],
  ["shop=postgres://u:hunter2@a/shop,shop=postgres://b/shop", "repeat an id"],
])("rejects %s without showing the password", (value, problem) => {
  expect(() => outboxesOf(value)).toThrow(problem);
  expect(() => outboxesOf(value)).not.toThrow("hunter2");
});
