import { expect, test } from "vitest";

import { hostPort, url } from "./schemas.ts";

test("hostPort requires a host and a valid port", () => {
  for (const text of ["kafka-1:9092", "[::1]:65535"]) expect(hostPort.parse(text)).toBe(text);
  for (const text of ["kafka-1", "kafka-1:65536", "kafka-1:99999", "[::1]", ":9092"])
    expect(hostPort.safeParse(text).success).toBe(false);
});

test.each([
  ["postgres://weir:hunter2#w@host/db", "percent-encode"],
  ["postgresql://weir:hunter2/w@host/db", "percent-encode"],
  ["postgres://weir:hunter2@host:port/db", "host and port"],
  ["mysql://weir:hunter2@host/db", "begins with postgres:// or postgresql://"],
])("url says what is wrong with %s, without the password", (text, problem) => {
  const messages = url("postgres:", "postgresql:")
    .safeParse(text)
    .error?.issues.map(({ message }) => message);
  expect(messages).toEqual([expect.stringContaining(problem)]);
  expect(messages?.[0]).not.toContain("hunter2");
});
