import { expect, it } from "vitest";

import { toJavaScript } from "./to-javascript.ts";

it.each([
  ['import { a } from "#core/a.ts";', 'import { a } from "#core/a.js";'],
  [
    'new Worker(new URL("./thread.ts", import.meta.url));',
    'new Worker(new URL("./thread.js", import.meta.url));',
  ],
  ["start(`${name}/main.ts`);", "start(`${name}/main.js`);"],
  ['say("see lib/core/reason.ts", ".ts");', 'say("see lib/core/reason.ts", ".ts");'],
  ["let a: number;", "let a        ;"],
])("turns %s into %s", (source, expected) => {
  expect(toJavaScript(source)).toBe(expected);
});
