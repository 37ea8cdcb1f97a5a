import { createHash } from "node:crypto";
import { expect, test } from "vitest";

import { sha256 } from "#core/encoding/sha256.ts";

test("agrees with Node.js at every length up to four blocks", () => {
  for (let length = 0; length <= 256; length += 1) {
    const message = Uint8Array.from({ length }, (_, at) => at * 131 + length);
    expect(sha256(message)).toBe(createHash("sha256").update(message).digest("hex"));
  }
});
