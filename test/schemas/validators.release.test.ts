import { execFile } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, test } from "vitest";

import { compileSchema } from "#json-schema/compile.ts";

import { readModule } from "../../cli/event-types/module.ts";
import { folderWith } from "../event-types/tools.ts";
import { INSTALL_MS } from "../support/install-limit.ts";

test(
  "the rules of Valibot and ArkType that JSON Schema cannot express are left out and named",
  { timeout: INSTALL_MS },
  async () => {
    const project = folderWith({
      "package.json": {
        dependencies: { valibot: "1.6.0", "@valibot/to-json-schema": "1.8.1", arktype: "3.0.7" },
      },
      "schemas.ts": `import { toStandardJsonSchema } from "@valibot/to-json-schema";
      import { type } from "arktype";
      import * as v from "valibot";
      export const schemas = {
        valibot: toStandardJsonSchema(v.pipe(v.string(), v.regex(/^[a-z]+$/i), v.check(Boolean), v.length(2))),
        arktype: type(/^[a-z]+$/i).atMostLength(2).narrow(Boolean),
      };`,
    });
    await promisify(execFile)("npm", ["install", "--ignore-scripts", "--prefer-offline", "--no-audit"], {
      cwd: project,
    });
    const types = await readModule(join(project, "schemas.ts"));
    expect(types.map(({ omitted }) => omitted)).toEqual([
      ["the pattern /^[a-z]+$/i", 'the action "check"'],
      ["a predicate"],
    ]);
    for (const { schema } of types)
      expect(["AB", "ABC"].map((data) => compileSchema(schema)(data).length)).toEqual([0, 1]);
  },
);
