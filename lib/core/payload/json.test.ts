import { expect, test } from "vitest";

import { stringEnd } from "./json.ts";

test.for(["", "plain", '"', "\\", '\\"', '"\\\\', '\\\\"x"'])(
  "a string ends at its first unescaped quote: %j",
  (text) => {
    const string = JSON.stringify(text);
    expect(stringEnd(`[${string},"next"]`, 1)).toBe(string.length);
  },
);
