import { spawnSync } from "node:child_process";
import { join } from "node:path";
import { expect, it } from "vitest";

it("names a missing tool in one line", () => {
  const { status, stderr } = spawnSync(process.execPath, [join(import.meta.dirname, "needs.mjs")], {
    env: { PATH: "" },
    encoding: "utf8",
  });
  expect(stderr).toBe("The tests need curl.\n");
  expect(status).toBe(1);
});
