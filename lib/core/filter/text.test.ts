import { expect, test } from "vitest";

import { and, forRequest } from "./text.ts";

test("joining filters neither makes them ambiguous nor hides that one is", () => {
  expect(and("a OR b", "(c OR d)", "data.e:1", "")).toBe("(a OR b) AND (c OR d) AND data.e:1");
  expect(and("a OR b", "")).toBe("a OR b");
  expect(and("a b OR c", "d")).toBe("a b OR c AND d");
});

test("a stored filter is rewritten for a request only if the request would reject it", () => {
  expect(forRequest("id=a id=b OR id=c")).toBe('id = "a" AND (id = "b" OR id = "c")');
  for (const same of ["", "id=a  OR id=b", "id = ("]) expect(forRequest(same)).toBe(same);
});
