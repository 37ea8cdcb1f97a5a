import { hash } from "node:crypto";
import { expect, test } from "vitest";

import { newCorrelationId } from "#core/journey/causes.ts";

test.each(["a", "é", "😀", "\ud800"])(
  "a correlation id is the start of a SHA-256 of UTF-8, for an id of up to 256 times %j",
  (character) => {
    for (let length = 0; length <= 256; length += 1) {
      const id = character.repeat(length);
      expect(newCorrelationId({ source: "/s", id })).toBe(hash("sha256", `/s ${id}`).slice(0, 32));
    }
  },
);
