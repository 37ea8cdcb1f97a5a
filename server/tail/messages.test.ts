import { create } from "@bufbuild/protobuf";
import { expect, onTestFinished, test, vi } from "vitest";
import { examine } from "#core/filter/examine.ts";
import { StoreUnavailableError } from "#core/store/store.ts";
import { stored } from "#core/testing/event-sketch.ts";
import { OnLag, TailEventsRequestSchema } from "#gen/weir/v1/tail_pb.ts";

import { OPERATOR } from "../tenants/viewer.ts";
import { createChunk } from "./chunk.ts";
import { type TailMessage, tailMessages } from "./messages.ts";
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
      viewer: OPERATOR,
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

test("a tail whose tenant has read for too long sends heartbeats, and does not read", async () => {
  const ring = createRing(1);
  ring.begin(new Map([[0, 1n]]));
  const from = { offsets: new Map([[0, 0n]]), since: 0 };
  const messages = tailMessages(
    {
      reader: { ring, logs: { began: new Map(), since: 0 } },
      catchUp: { read: () => Promise.reject(new Error("It has read.")) },
      work: { charge() {}, record() {}, readWaitMs: () => 60_000 },
      cursorOf: () => "",
      telemetry: { count: () => {}, record: () => {} },
    },
    {
      filter: undefined,
      matching: { canonical: "", matches: () => true },
      viewer: OPERATOR,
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
  const query = readTailRequest(request, { topic: "events", now: Date.now(), viewer: OPERATOR });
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
    { ...query, from, form: "summary" },
    new AbortController().signal,
  );
  const received: unknown[] = [];
  void messages.next().then(({ value }) => received.push(value));
  await vi.advanceTimersByTimeAsync(1_999);
  expect(received).toEqual([]);
  await vi.advanceTimersByTimeAsync(1);
  expect(received).toMatchObject([{ message: { case: "heartbeat" } }]);
});

/** A tenant's tail with ON_LAG_SKIP. It is a million records behind, of which the first are its own, of these types. */
function laggingTenant(types: readonly string[]) {
  const state = { visibility: { tenant: "acme", publicTypes: new Set(types) } };
  const viewer = {
    ...OPERATOR,
    isOperator: false,
    share: { tenant: "acme" },
    ...state,
    currentVisibility: () => Promise.resolve(state.visibility),
  };
  const query = readTailRequest(create(TailEventsRequestSchema, { onLag: OnLag.SKIP }), {
    topic: "t",
    now: 0,
    viewer,
  });
  const from = { offsets: new Map([[0, 0n]]), since: 0 };
  const ring = createRing(1);
  ring.begin(new Map([[0, 1_000_000n]]));
  const events = types.map((type, offset) =>
    examine({
      ...stored({ type, extensions: { tenant: "acme" } }),
      position: { topic: "t", partition: 0, offset: BigInt(offset) },
    }),
  );
  const chunk = createChunk(from.offsets, { events, next: ring.end! });
  const messages = tailMessages(
    {
      reader: { ring, logs: { began: new Map(), since: 0 } },
      catchUp: { read: () => Promise.resolve({ outcome: "chunk", chunk }) },
      cursorOf: ({ offsets }) => String(offsets.get(0)),
      telemetry: { count: () => {}, record: () => {} },
    },
    { ...query, from, form: "summary" },
    new AbortController().signal,
  );
  return { state, next: async () => ((await messages.next()).value as TailMessage).message };
}

test("a tenant that has stalled does not get an event whose type has become private", async () => {
  const { state, next } = laggingTenant(["paid", "refunded", "paid"]);
  expect(await next()).toMatchObject({ case: "batch", value: { cursor: "1" } });
  state.visibility = { tenant: "acme", publicTypes: new Set(["paid"]) };
  expect(await next()).toMatchObject({ case: "batch", value: { cursor: "3" } });
});

test("a tenant skips ahead only when it is behind by its own events, and is not told how far", async () => {
  const { next } = laggingTenant(Array.from({ length: 11_000 }, () => "paid"));
  let [message, batches] = [await next(), 0];
  for (; message?.case === "batch"; message = await next()) batches += 1;
  expect(batches).toBeGreaterThan(10_000);
  expect(message).toMatchObject({ case: "gap", value: { reason: "LAG", missed: 0n } });
});
