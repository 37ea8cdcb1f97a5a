import { expect, onTestFinished, test, vi } from "vitest";
import type { Inbox } from "../inbox/inbox.ts";
import { callHandler } from "./call.ts";
import { toSingleHandler } from "./handler.ts";
import type { Task } from "./task.ts";

test("the warning about a long wait for a permit says that waiting is not an error", async () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const inbox: Inbox = {
    name: "billing",
    run: ({ signal }) =>
      new Promise((_, reject) => signal.addEventListener("abort", () => reject(signal.reason))),
  };
  const task = {
    name: "subscriptions/a/deliveries/1",
    lease: { signal: () => new AbortController().signal },
    takeEvent: () => ({ source: "/shop", id: "1" }),
  } as unknown as Task;
  const logger = { warn: vi.fn<() => void>(), error() {} };
  const handler = toSingleHandler(() => {});
  const calling = callHandler([task], { handler, inbox, maxLeaseMs: 60_000, client: { logger } });
  await vi.advanceTimersByTimeAsync(15_000);
  expect((await calling).rest).toEqual({ kind: "notStarted" });
  expect(logger.warn.mock.calls).toEqual([[expect.stringContaining("not an error, and uses no attempt")]]);
});
