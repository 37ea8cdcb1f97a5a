import { beforeEach, describe, expect, test } from "vitest";

import { CLI_CONSUMER } from "#core/subscriptions/consumer.ts";
import {
  expireConsumers,
  hasSilentConsumers,
  saveConsumers,
  saveStop,
} from "#postgres/subscriptions/consumers.ts";
import { getSubscription } from "#postgres/subscriptions/read.ts";
import { deleteSubscription, pauseSubscription, resumeSubscription } from "#postgres/subscriptions/store.ts";

import { checkSubscriptions } from "../../../server/status/subscriptions.ts";
import { createQueue, MINUTE, type QueueOptions } from "../../support/deliveries/queue.ts";
import { useDatabase } from "../../support/postgres/fixture.ts";

const suite = useDatabase();
const run = (text: string) => suite.db.pool.query(text);

// The consumers of an earlier test would go silent during a later one.
beforeEach(async () => void (await run("delete from delivery.consumer")));

async function start(options?: QueueOptions) {
  const queue = await createQueue(suite.db, options);
  const view = async () =>
    (await getSubscription(suite.db, { id: queue.topic, restriction: { tenant: undefined } }))!;
  return {
    ...queue,
    view,
    condition: async () => (await view()).condition,
    async findings() {
      const { findings } = await checkSubscriptions(suite.db, new AbortController().signal);
      return findings.filter(({ resource }) => resource.endsWith(queue.topic));
    },
    /** The caller "a#1" is instance 1 of the consumer "a". */
    call(caller: string, secondsAgo: number, stop?: "stop") {
      const [name = "", instance = ""] = caller.split("#");
      const lastSeenAt = performance.now() - secondsAgo * 1_000;
      return saveConsumers(suite.db, [
        { subscription: queue.key, name, instance, client: "", lastSeenAt, stoppedAt: stop && lastSeenAt },
      ]);
    },
    handleOne: async () => queue.end(await queue.pull({ count: 1 }), "SUCCEEDED"),
  };
}

describe("consumers", () => {
  type Call = [name: string, secondsAgo: number, stop?: "stop"];

  // oxfmt-ignore
  test.each<[string, Call[], string, string[]]>([
    ["one is live", [["a", 30]], "HEALTHY", ["a"]],
    ["the only one vanished", [["a", 61]], "NO_CONSUMER", []],
    ["it stopped", [["a", 90], ["a", 70, "stop"]], "HEALTHY", []],
    ["another server saves an earlier call after its stop", [["a", 5, "stop"], ["a", 9]], "HEALTHY", []],
    ["its cancelled wait arrives after its stop", [["a", 70, "stop"], ["a", 69.9]], "HEALTHY", []],
    ["it stopped, restarted and vanished", [["a", 90, "stop"], ["a", 70]], "NO_CONSUMER", []],
    ["one of two vanished", [["b", 99], ["a", 61], ["b", 20]], "HEALTHY", ["b"]],
    ["a client without a name is live", [["", 99], ["a", 61], ["", 60], ["", 20]], "HEALTHY", [""]],
    ["a client without a name went silent", [["", 61]], "HEALTHY", []],
    ["a job crashed, and its next run finished", [["a", 99], ["b", 90], ["b", 80, "stop"]], "HEALTHY", []],
    ["one vanished, and the other stopped much later", [["b", 300], ["a", 200], ["b", 70, "stop"]], "HEALTHY", []],
    ["a new version crashed before the old one stopped", [["old", 300], ["new", 65], ["old", 55, "stop"]], "NO_CONSUMER", []],
    ["it vanished, and someone pulled by hand", [["a", 200], ["", 5]], "NO_CONSUMER", [""]],
    ["it vanished, and someone pulled by hand now and then", [["a", 400], ["", 300], ["", 200], ["", 30], ["", 5]], "NO_CONSUMER", [""]],
    ["it vanished, and someone followed with the CLI", [["a", 400], [`${CLI_CONSUMER}#1`, 200], [`${CLI_CONSUMER}#1`, 5, "stop"]], "NO_CONSUMER", []],
    ["two share a name", [["a#1", 9], ["a#2", 5]], "HEALTHY", ["a"]],
    ["one of two with a name stopped", [["a#1", 9], ["a#2", 5, "stop"]], "HEALTHY", ["a"]],
    ["one of two with a name vanished, and the other stopped", [["a#2", 99], ["a#1", 70], ["a#2", 65, "stop"]], "NO_CONSUMER", []],
    ["it crashed, and restarted under its name", [["a#1", 70], ["a#2", 1]], "HEALTHY", ["a"]],
    ["it crashed, restarted under its name and stopped", [["a#1", 70], ["a#2", 65], ["a#2", 50, "stop"]], "HEALTHY", []],
    ["an instance's wait broke off long after its stop", [["a#1", 90, "stop"], ["a#1", 70]], "HEALTHY", []],
  ])("%s", async (_, calls, condition, names) => {
    const queue = await start();
    await queue.store({ a: 0 });
    for (const call of calls) await queue.call(...call);
    expect(await queue.condition()).toBe("HEALTHY");
    await expireConsumers(suite.db);
    expect(await queue.view()).toMatchObject({ condition, consumers: names.map((name) => ({ name })) });
    expect(await hasSilentConsumers(suite.db)).toBe(false);
  });

  test("a reported stop holds if another server saves the consumer's only call afterwards", async () => {
    const queue = await start();
    await queue.store({ a: 0 });
    await queue.locked(async ({ tx }) => saveStop(tx, queue.key, { name: "a", instance: "1", client: "" }));
    await queue.call("a#1", 0);
    await run("update delivery.consumer set last_seen_at = last_seen_at - interval '61 s'");
    await expireConsumers(suite.db);
    expect(await queue.condition()).toBe("HEALTHY");
  });

  test("one that vanished is a problem only while deliveries are due and no lease of its own is live", async () => {
    const queue = await start();
    await queue.call("a", 61);
    await expireConsumers(suite.db);
    expect(await queue.condition()).toBe("HEALTHY");
    await queue.store({ a: 0, b: 0 });
    await queue.pull({ count: 1 });
    const ofQueue = `where subscription = ${queue.key}`;
    await run(`update delivery.delivery set leased_at = leased_at - interval '61 s' ${ofQueue}`);
    expect(await queue.condition()).toBe("HEALTHY");
    await run(`update delivery.delivery set due_at = now() ${ofQueue}`);
    expect(await queue.findings()).toMatchObject([{ code: "SUBSCRIPTION_NO_CONSUMER", status: "problem" }]);
    await queue.call("a", 0);
    expect(await queue.condition()).toBe("HEALTHY");
  });

  test.each([
    { count: 1, ordered: false },
    { count: 1, ordered: true },
    { count: 2, ordered: false },
  ])("a manual pull does not hide one that vanished: %o", async ({ count, ordered }) => {
    const queue = await start({ ordered });
    await queue.store({ a: 0, b: 0 });
    await queue.call("a", 120);
    await expireConsumers(suite.db);
    await queue.call("", 0);
    const leases = await queue.pull({ count });
    expect(await queue.condition()).toBe("NO_CONSUMER");
    await queue.end(leases, "SUCCEEDED");
    await expireConsumers(suite.db);
    await queue.store({ c: 0 });
    expect(await queue.condition()).toBe("NO_CONSUMER");
  });

  test("a brief consumer that leaves deliveries behind does not replace one that vanished", async () => {
    const queue = await start();
    await queue.store({ a: 0, b: 0 });
    await queue.call("a", 120);
    await queue.call("script", 0);
    await queue.handleOne();
    await expireConsumers(suite.db);
    await queue.call("script", 0, "stop");
    await expireConsumers(suite.db);
    expect(await queue.condition()).toBe("NO_CONSUMER");
  });

  test.each([
    ["many manual pulls in a short time do not replace", 1, "NO_CONSUMER"],
    ["an hourly job without a name replaces", 3_600, "HEALTHY"],
  ])("%s one that vanished", async (_, periodSeconds, condition) => {
    const queue = await start();
    await queue.store({ a: 0 });
    await queue.call("a", 86_400);
    await expireConsumers(suite.db);
    for (let periodsAgo = 11; periodsAgo > 0; periodsAgo--) {
      await queue.call("", periodsAgo * periodSeconds);
      await expireConsumers(suite.db);
    }
    expect(await queue.condition()).toBe(condition);
  });

  test("of one that keeps crashing, only the last instance is remembered", async () => {
    const queue = await start();
    for (const instance of [1, 2, 3]) await queue.call(`a#${instance}`, 100 - instance);
    await expireConsumers(suite.db);
    const { rows } = await run(
      `select has_vanished from delivery.consumer where subscription = ${queue.key}`,
    );
    expect(rows).toEqual([{ has_vanished: true }]);
  });

  test("a live one is blamed only for a delivery's second expired lease, since the first may be Weir's fault", async () => {
    const queue = await start({ delaysMs: [MINUTE, MINUTE] });
    const makeDue = () =>
      run(`update delivery.delivery set due_at = now() where subscription = ${queue.key}`);
    async function loseLease() {
      await makeDue();
      expect(await queue.pull()).toHaveLength(1);
      await makeDue();
      await queue.pull();
    }
    await queue.store({ a: 0 });
    await loseLease();
    expect(await queue.condition()).toBe("HANDLER_FAILING");
    await queue.call("a", 0);
    expect(await queue.condition()).toBe("HEALTHY");
    await loseLease();
    expect(await queue.condition()).toBe("HANDLER_FAILING");
  });

  test("those of a deleted subscription are forgotten", async () => {
    const queue = await start();
    await queue.call("a", 61);
    await expireConsumers(suite.db);
    await queue.locked(deleteSubscription);
    expect(await hasSilentConsumers(suite.db)).toBe(true);
    await expireConsumers(suite.db);
    expect((await run(`select from delivery.consumer where subscription = ${queue.key}`)).rows).toEqual([]);
  });
});

describe("a wait of 15 minutes", () => {
  function pass(minutes: number) {
    const back = (columns: string) => columns.replaceAll(/\w+/g, `$& = $& - interval '${minutes} min'`);
    return run(`
      update delivery.delivery set ${back("created_at, queued_at, due_at, not_before, finished_at")};
      update delivery.queue set ${back("last_success_at, resumed_at")};
      update delivery.failure_summary set ${back("last_error_at")};
      update delivery.recovery set ${back("started_at, updated_at, ended_at")}`);
  }

  test.each([false, true])("despite recent attempts is a warning (ordered: %s)", async (ordered) => {
    const queue = await start({ ordered });
    await queue.store({ a: 0, b: 0, c: 0 });
    await pass(14);
    await queue.handleOne();
    expect(await queue.condition()).toBe("HEALTHY");
    await pass(2);
    const leases = await queue.pull({ count: ordered ? 2 : 1 });
    expect(await queue.findings()).toMatchObject([
      { code: "SUBSCRIPTION_FALLING_BEHIND", status: "warning" },
    ]);
    await queue.end(leases, "SUCCEEDED");
    await queue.drain();
    expect(await queue.condition()).toBe("HEALTHY");
  });

  test("is not hidden by an earlier failure", async () => {
    const queue = await start({ delaysMs: [] });
    await queue.store({ a: 0, b: 0, c: 0 });
    await queue.end(await queue.pull({ count: 1 }), "RETRYABLE");
    await pass(16);
    await queue.handleOne();
    expect(await queue.findings()).toMatchObject([
      { code: "SUBSCRIPTION_FAILING" },
      { code: "SUBSCRIPTION_FALLING_BEHIND" },
    ]);
  });

  test("behind a retry names that delivery, while the retry's own wait blocks no key", async () => {
    const queue = await start({ ordered: true, delaysMs: [120 * MINUTE] });
    await queue.store({ a: 0 });
    const [blocker] = await queue.pull();
    await queue.end([blocker!], "RETRYABLE");
    await pass(16);
    // As after a success of another key.
    await run(
      `update delivery.queue set failing_since = null, last_success_at = now() where subscription = ${queue.key}`,
    );
    await queue.store({ b: 0 });
    expect(await queue.pull()).toEqual([]);
    expect(await queue.condition()).toBe("LATE");
    await pass(16);
    const resource = `subscriptions/${queue.topic}/deliveries/${blocker!.id}`;
    const actions = expect.arrayContaining([
      expect.objectContaining({ kind: "VIEW", resource, command: `weir deliveries get ${resource}` }),
    ]);
    expect(await queue.findings()).toMatchObject([
      { code: "SUBSCRIPTION_KEY_BLOCKED", status: "warning", actions },
    ]);
  });

  test.each(["pause", "catch-up"])("does not count behind what a %s has piled up", async (cause) => {
    const queue = await start();
    await queue.store({ a: 0, b: 0, c: 0 });
    await pass(60);
    await queue.handleOne();
    if (cause === "pause") {
      await queue.locked(pauseSubscription);
      await queue.locked(resumeSubscription);
    } else {
      await (await queue.cancel('id = "none"')).run();
      await run(`update delivery.recovery set is_catch_up = true where subscription = ${queue.key}`);
    }
    expect(await queue.condition()).toBe("HEALTHY");
    await queue.store({ d: 0, e: 0 });
    // After b, c and d.
    for (const condition of ["HEALTHY", "HEALTHY", "FALLING_BEHIND"]) {
      await pass(16);
      await queue.handleOne();
      expect(await queue.condition()).toBe(condition);
    }
  });

  test("does not count for a scheduled delivery, or behind one", async () => {
    const queue = await start({ ordered: true });
    await queue.store({ a: 0, b: 0, c: 0 });
    await run(`update delivery.delivery set not_before = now() + interval '1 h', due_at = now() + interval '1 h'
      where subscription = ${queue.key} and event_id = 'b'`);
    await pass(55);
    await queue.handleOne();
    expect(await queue.condition()).toBe("HEALTHY");
    await pass(10);
    expect(await queue.condition()).toBe("HEALTHY");
  });
});
