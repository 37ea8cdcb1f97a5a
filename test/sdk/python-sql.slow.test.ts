import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { expect, test } from "vitest";

import * as shared from "../../sdk/inbox/shared-sql.ts";
import { MARK_WAIT_MS } from "../../sdk/inbox/statements.ts";
import { recordEventStatement } from "../../sdk/outbox.ts";
import { CHECK_PYTHON, need, offer } from "../support/programs/toolchains.ts";

const python = await offer("the Python package's SQL", () =>
  need("python3", ["-c", CHECK_PYTHON], "Python 3.15 or newer"),
);
const FOLDER = join(import.meta.dirname, "../../sdk/python/src/weir/_inbox");

/** Prints the files' constants as JSON. It runs only their functions' definitions and their constants, and so needs no packages. */
const READ_CONSTANTS = `
import ast, json, sys
names = {}
for path in sys.argv[1:]:
    for node in ast.parse(open(path).read()).body:
        if isinstance(node, ast.FunctionDef) or isinstance(node, ast.Assign) and node.targets[0].id.isupper():
            exec(compile(ast.Module([node], []), path, "exec"), names)
print(json.dumps({name: value for name, value in names.items() if isinstance(value, str)}))`;

const withSingleSpaces = (sql: string): string => sql.replaceAll(/\s+/g, " ");

test.skipIf("missing" in python)("both SDKs build their statements of the same SQL", () => {
  const files = ["statements.py", "mark.py"].map((file) => join(FOLDER, file));
  const constants = JSON.parse(
    execFileSync("python3", ["-c", READ_CONSTANTS, ...files], { encoding: "utf8" }),
  );
  const inPython = (name: string): string => withSingleSpaces(constants[name] ?? `no constant ${name}`);
  const { lowerTimeoutSql, markAllSql, FULL_TRANSACTION_ID, ...withSameNames } = shared;

  const record = recordEventStatement({ source: "/shop", type: "sold" }).text;
  for (const [name, sql] of Object.entries({
    ...withSameNames,
    TRANSACTION_ID: FULL_TRANSACTION_ID,
    RECORD: record,
  }))
    expect.soft(inPython(name)).toBe(withSingleSpaces(sql));

  const marking = [markAllSql("limited.consumer", "limited.events"), shared.COMMIT_DURABLY];
  const partsOf = {
    BEGIN: [
      ...marking,
      lowerTimeoutSql("idle_in_transaction_session_timeout", "argument::int"),
      lowerTimeoutSql("statement_timeout", "argument::int"),
      lowerTimeoutSql("lock_timeout", MARK_WAIT_MS),
    ],
    MARK_ALL: marking,
    STATUS: [shared.COMMIT_DURABLY],
  };
  for (const [name, parts] of Object.entries(partsOf))
    for (const part of parts) expect.soft(inPython(name)).toContain(withSingleSpaces(part));
});
