import { join } from "node:path";
import { describe, expect, test } from "vitest";

import { DEPLOY, findProgram, run } from "../support/programs/find.ts";

const promtool = findProgram("--version", ["promtool"]);

describe.skipIf(promtool === undefined)("the Prometheus files", () => {
  test.each([
    ["check", "config", "prometheus.yaml"],
    ["test", "rules", "alerts.test.yaml"],
  ])("pass promtool %s %s", async (verb, noun, file) => {
    expect(await run(promtool!, [verb, noun, join(DEPLOY, "prometheus", file)])).toContain("SUCCESS");
  });
});
