import { syncBuiltinESMExports } from "node:module";
import timers from "node:timers/promises";
import { beforeAll, expect, test, vi } from "vitest";

import { silentLogger as log } from "#runtime/log.ts";

import { createTopicSetup } from "./topic-setup.ts";

// Makes every sleep return at once.
beforeAll(() => {
  const sleep = vi.spyOn(timers, "setTimeout").mockImplementation(() => new Promise(setImmediate));
  syncBuiltinESMExports();
  return () => {
    sleep.mockRestore();
    syncBuiltinESMExports();
  };
});

test("it is ready after setting the topics up once, and then only inspects them", async () => {
  const inspected = Promise.withResolvers<readonly string[]>();
  const eventLog = {
    ensureTopics: vi.fn<() => Promise<string[]>>(async () => ["one", "two"]),
    inspectTopics: () => inspected.promise,
  };
  vi.useFakeTimers({ toFake: ["setTimeout"] });
  const setup = createTopicSetup({ eventLog, log });
  const stop = new AbortController();
  const running = setup.run(stop.signal);
  await setup.ready;
  vi.useRealTimers();
  expect(setup).toMatchObject({ unhealthyReason: undefined, note: "one; two" });
  inspected.resolve([]);
  await expect.poll(() => setup.note).toBeUndefined();
  stop.abort();
  await running;
  expect(eventLog.ensureTopics).toHaveBeenCalledOnce();
});
