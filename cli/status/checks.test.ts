import { expect, test } from "vitest";

import { showReadiness } from "./checks.ts";

test("the server's row says what partial means, and refers to an error that another row shows", () => {
  const notes = ["persist: group g is not consuming: ECONNREFUSED", "deliver: it is slow", "No role runs"];
  const detail = "Failing. Last error: group g is not consuming: ECONNREFUSED. Workers: 1";
  const judged = [{ name: "consumers/g", status: "problem", detail } as const];
  expect(showReadiness({ status: "partial", dependencies: {}, notes }, judged)).toEqual([
    {
      name: "server",
      status: "problem",
      detail:
        "only some of its services are ready. persist: see consumers/g. deliver: it is slow. No role runs",
    },
  ]);
});
