import { expect, onTestFinished, test, vi } from "vitest";

import { silentLogger as log } from "#runtime/log.ts";

import { createTopicSetup } from "./topic-setup.ts";

test("it is ready after setting the topics up once, and then only inspects them", async () => {
  const inspected = Promise.withResolvers<readonly string[]>();
  const eventLog = {
    ensureTopics: vi.fn<() => Promise<string[]>>(async () => ["one", "two"]),
    inspectTopics: () => inspected.promise,
  };
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const setup = createTopicSetup({ eventLog, isOwnLog: async () => true, log });
  const stop = new AbortController();
  const running = setup.run(stop.signal);
  await setup.ready;
  expect(setup).toMatchObject({ unhealthyReason: undefined, note: "one; two" });
  inspected.resolve([]);
  await vi.advanceTimersByTimeAsync(60_000);
  expect(setup.note).toBeUndefined();
  stop.abort();
  await running;
  expect(eventLog.ensureTopics).toHaveBeenCalledOnce();
});
