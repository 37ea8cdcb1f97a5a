import { setImmediate } from "node:timers/promises";
import { expect, test } from "vitest";

import { giveWay, takePriority } from "./priority.ts";

const waits = (): Promise<boolean> => Promise.race([giveWay().then(() => false), setImmediate(true)]);

test("a read waits only while something has priority, and not forever", async () => {
  expect(await waits()).toBe(false);
  {
    using _ = takePriority();
    expect(await waits()).toBe(true);
    await giveWay();
  }
  expect(await waits()).toBe(false);
});
