import { globSync, readFileSync } from "node:fs";
import { expect, it } from "vitest";

const root = new URL("../../", import.meta.url);
const sources = globSync("{lib/postgres,server,workers,lib/event-store}/**/*.ts", {
  cwd: root,
  exclude: ["**/*.test.ts"],
});

it.each([
  [
    "changes a delivery's row",
    /update\s+delivery\.delivery\b|\.update\(deliveries\)/,
    "lib/postgres/schema/delivery-states.ts",
  ],
  ["admits a delivery to an attempt", /as DueDelivery\b/, "lib/postgres/deliveries/gate.ts"],
])("only one file %s", (_, pattern, owner) => {
  expect(sources.filter((file) => pattern.test(readFileSync(new URL(file, root), "utf8")))).toEqual([owner]);
});
