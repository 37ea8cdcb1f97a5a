import { expect, test } from "vitest";

import { hostPort } from "./schemas.ts";

test("hostPort requires a host and a valid port", () => {
  for (const text of ["kafka-1:9092", "[::1]:65535"]) expect(hostPort.parse(text)).toBe(text);
  for (const text of ["kafka-1", "kafka-1:65536", "kafka-1:99999", "[::1]", ":9092"])
    expect(hostPort.safeParse(text).success).toBe(false);
});
