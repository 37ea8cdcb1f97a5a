import { create } from "@bufbuild/protobuf";
import { expect, onTestFinished, test, vi } from "vitest";
import { StoreUnavailableError } from "#core/store/store.ts";
import { TailEventsRequestSchema } from "#gen/weir/v1/tail_pb.ts";

import { tailMessages } from "./messages.ts";
import { readTailRequest } from "./request.ts";
import { createRing } from "./ring.ts";

test("a tail stays open when the store cannot be read for a moment", async () => {
  const ring = createRing(1);
  ring.begin(new Map([[0, 1n]]));
  const cancelled = new StoreUnavailableError("canceling statement due to conflict with recovery");
  const from = { offsets: new Map([[0, 0n]]), since: 0 };
  const messages = tailMessages(
    {
      reader: { ring, logs: { began: new Map(), since: 0 } },
      catchUp: { read: () => Promise.reject(cancelled) },
      cursorOf: () => "",
      telemetry: { count: () => {}, record: () => {} },
    },
    {
      filter: undefined,
      matching: { canonical: "", matches: () => true },
      start: { at: "cursor", position: from },
      skips: false,
      heartbeatMs: 100,
      withData: false,
      from,
      form: "summary",
    },
    new AbortController().signal,
  );
  expect((await messages.next()).value).toMatchObject({ message: { case: "heartbeat" } });
});

test("an idle tail sends a heartbeat exactly when the requested interval has passed", async () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const request = create(TailEventsRequestSchema, { heartbeatInterval: { seconds: 2n } });
  const query = readTailRequest(request, { topic: "events", now: Date.now() });
  if (!query.ok) throw new Error(query.violations[0].description);
  const from = { offsets: new Map([[0, 1n]]), since: 0 };
  const ring = createRing(1);
  ring.begin(from.offsets);
  const messages = tailMessages(
    {
      reader: { ring, logs: { began: new Map(), since: 0 } },
      catchUp: { read: () => Promise.reject(new Error("Unexpected database read.")) },
      cursorOf: () => "",
      telemetry: { count: () => {}, record: () => {} },
    },
    { ...query.value, from, form: "summary" },
    new AbortController().signal,
  );
  const received: unknown[] = [];
  void messages.next().then(({ value }) => received.push(value));
  await vi.advanceTimersByTimeAsync(1_999);
  expect(received).toEqual([]);
  await vi.advanceTimersByTimeAsync(1);
  expect(received).toMatchObject([{ message: { case: "heartbeat" } }]);
});
