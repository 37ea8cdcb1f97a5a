import { afterEach, beforeEach, expect, test, vi } from "vitest";

import { MAX_CONSUMERS } from "#core/subscriptions/consumer.ts";
import { type ConsumerStore, createConsumerTracker } from "./consumer-tracker.ts";

beforeEach(() => void vi.useFakeTimers({ toFake: ["performance"] }));
afterEach(() => void vi.useRealTimers());

function start() {
  const store = {
    save: vi.fn<ConsumerStore["save"]>(),
    hasSilent: vi.fn<ConsumerStore["hasSilent"]>().mockResolvedValue(true),
    expire: vi.fn<ConsumerStore["expire"]>(),
  };
  const tracker = createConsumerTracker(store);
  async function run(seconds: number, eachSecond = () => {}) {
    for (let second = 0; second < seconds; second++) {
      eachSecond();
      await tracker.step().catch(() => {});
      vi.advanceTimersByTime(1_000);
    }
  }
  const note = (name: string, isStopping = false, key = 1) =>
    tracker.note(key, { name, instance: "", client: "" }, isStopping);
  return { store, run, note, lastSaved: () => store.save.mock.lastCall![0] };
}

test("saves calls every ten seconds, and a start or a stop at once", async () => {
  const { store, run, note, lastSaved } = start();
  await run(21, () => note("a"));
  // After 0, 10 and 20 seconds.
  expect(store.save).toHaveBeenCalledTimes(3);
  await run(1, () => note("b"));
  expect(lastSaved()).toMatchObject([{ name: "b", stoppedAt: undefined }]);
  await run(1, () => note("a", true));
  expect(lastSaved()).toMatchObject([{ name: "a", stoppedAt: expect.any(Number) }]);
  store.save.mockClear();
  await run(60);
  expect(store.save).not.toHaveBeenCalled();
});

test("keeps a stop until it can be saved", async () => {
  const { store, run, note, lastSaved } = start();
  store.save.mockRejectedValue(new Error("PostgreSQL is unavailable."));
  note("a", true);
  await run(100);
  store.save.mockReset();
  await run(1);
  expect(lastSaved()).toMatchObject([{ name: "a", stoppedAt: expect.any(Number) }]);
});

test("drops a call that it could not save for a minute, because the stop that followed may be forgotten by now", async () => {
  const { store, run, note } = start();
  store.save.mockRejectedValue(new Error("This server cannot reach PostgreSQL."));
  note("a");
  await run(61);
  store.save.mockReset();
  await run(20);
  expect(store.save).not.toHaveBeenCalled();
});

test("consumers beyond a subscription's limit count as one without a name, until others have gone", async () => {
  const { run, note, lastSaved } = start();
  for (let index = 0; index < 2 * MAX_CONSUMERS; index++) note(`consumer-${index}`);
  note("elsewhere", false, 2);
  await run(80);
  expect(lastSaved().slice(MAX_CONSUMERS)).toMatchObject([{ name: "" }, { name: "elsewhere" }]);
  await run(1, () => note("new"));
  expect(lastSaved()).toMatchObject([{ name: "new" }]);
});

test.each(["start", "outage", "freeze"])("expires nobody for a minute after Weir's own %s", async (cause) => {
  const { store, run } = start();
  if (cause !== "start") await run(100);
  if (cause === "freeze") vi.advanceTimersByTime(20_000);
  if (cause === "outage") {
    store.hasSilent.mockRejectedValue(new Error("PostgreSQL is unavailable."));
    await run(20);
    store.hasSilent.mockResolvedValue(true);
  }
  store.expire.mockClear();
  await run(60);
  expect(store.expire).not.toHaveBeenCalled();
  await run(1);
  expect(store.expire).toHaveBeenCalledOnce();
});
