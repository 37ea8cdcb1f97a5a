import { execFileSync } from "node:child_process";
import { beforeAll, expect, test } from "vitest";

import { runInProcess } from "../support/cli/command.ts";

let script: string;
beforeAll(async () => {
  script = (await runInProcess(["completion", "bash"])).stdout;
});

test.each([
  ["sub", "subscriptions"],
  ["subscriptions ro", "rotate-secret"],
  ["subscriptions create orders --header-", "--header-env --header-file"],
  ["deliveries list orders --state c", "cancelled coalesced"],
  ["deliveries list --limit ", ""],
  ["completion ", "bash zsh"],
  ["send ", ""],
])("bash completes %j with %j", (line, expected) => {
  const complete = 'COMP_WORDS=(weir "$@"); COMP_CWORD=$#; _weir; echo "${COMPREPLY[*]}"';
  const output = execFileSync("bash", ["--norc", "-c", script + complete, "bash", ...line.split(" ")], {
    encoding: "utf8",
  });
  expect(output).toBe(`${expected}\n`);
});
