import assert from "node:assert/strict";
import * as fc from "fast-check";
import { beforeAll, describe, expect, it } from "vitest";

import { type Database } from "#postgres/db/pool.ts";

import { SEED } from "../../support/seed.ts";
import { type Clock } from "../../support/deliveries/clock.ts";
import { openModelDatabase } from "../../support/deliveries/model-database.ts";
import { type Event, type Job } from "./commands.ts";
import { createRealSubscription, HOUR, type RealSubscription } from "./real.ts";
import { User } from "./user.ts";

// The model repeats Weir's rules, so it agrees with a rule that loses events. These properties have no rules. Their user
// leaves out every command that warns or is refused, and must then get what was promised.

const RUNS = Number(process.env["WEIR_TEST_MODEL_RUNS"] ?? 5);
const HISTORY: readonly Event[] = [{ id: "e0", key: 0, type: "bad", waited: 0 }];
const DELAYS = Array.from({ length: 20 }, () => 0.5);

let db: Database;
let clock: Clock;
beforeAll(async () => {
  const database = await openModelDatabase();
  ({ db, clock } = database);
  return () => database[Symbol.asyncDispose]();
});

type Steps = Readonly<Record<string, (user: User, real: RealSubscription) => Promise<unknown>>>;

const job = (mode: Job["mode"], type?: Job["type"]): Job => ({ mode, type });
const anyOf = (steps: Steps, maxLength: number): fc.Arbitrary<string[]> =>
  fc.array(fc.constantFrom(...Object.keys(steps)), { maxLength, size: "max" });

/** Tests a property with each example, and with random inputs. */
function holds<T>(
  inputs: fc.Arbitrary<T>,
  examples: Record<string, NoInfer<T>>,
  property: (input: T) => Promise<void>,
): void {
  it.each(Object.entries(examples))("%s", (_, input) => expect(property(input)).resolves.toBeUndefined());
  it(`in random sequences, with the seed ${SEED}`, { timeout: 300_000 + RUNS * 5_000 }, () =>
    fc.assert(fc.property(inputs, property), {
      seed: SEED,
      numRuns: RUNS,
      noDefaultPlugins: true,
      plugins: [fc.unbiased(), fc.defaultReporter({ includeErrorInReport: true })],
    }),
  );
}

const CONSUMING: Steps = {
  receive: (user) => user.receive(),
  "receive a run": (user) => user.receive(3),
  succeed: (user) => user.answer("SUCCEEDED"),
  fail: (user) => user.answer("RETRYABLE"),
};

describe.each(["pull", "push"] as const)("on a %s subscription", (kind) => {
  describe("cancelling and undoing loses nothing", () => {
    const steps: Steps = {
      ...CONSUMING,
      release: (user) => user.answer("RELEASED"),
      async die(user, real) {
        await user.crash();
        await real.wait(2);
        await real.expire();
      },
    };
    const some = anyOf(steps, 4);
    const leased = { ordered: true, before: ["receive a run"], between: [], during: [] };
    holds(
      fc.record({ ordered: fc.boolean(), before: some, between: some, during: some }),
      {
        "if a lease outlasts the undo": leased,
        "if a lease ends during the undo": { ...leased, during: ["die"] },
        "if a lease ends after the undo's range": { ...leased, between: ["die"] },
      },
      async ({ ordered, before, between, during }) => {
        await using real = await createRealSubscription(
          db,
          clock,
          { kind, ordered, maxAge: undefined, delays: DELAYS },
          [],
        );
        const user = new User(real, []);
        const take = async (names: readonly string[]): Promise<void> => {
          for (const name of names) await steps[name]!(user, real);
        };
        await user.publish(["good", "good", "good", "good", "good", "good"]);
        await take(before);
        const since = clock.now();
        await user.run(job("CANCEL"));
        const cancelled = { since, until: clock.now() };
        await take(between);
        await real.startJob({ ...job("UNDO_CANCEL"), cancelled });
        await real.takeStep();
        await take(during);
        await user.finishJob();
        await take(["die"]);
        await real.wait(1);
        await user.drain();

        const ids = user.published.map(({ id }) => id);
        assert.deepEqual(
          [...(await real.statuses()).values()],
          ids.map(() => "DELIVERED"),
        );
        assert.deepEqual(ordered ? [...user.arrived] : [...user.arrived].toSorted(), ids);
      },
    );
  });

  describe("nothing expires behind a delay or a catch-up without a warning", () => {
    const WARNING = /EXPIRED/;
    const retry = (maxAgeMs?: number) => ({ retry: { delaysMs: [], statuses: [], maxAgeMs } });
    const update =
      (changes: Parameters<RealSubscription["update"]>[0]): Steps[string] =>
      async (_, real) =>
        WARNING.test(String(await real.checkUpdate(changes))) || real.update(changes);
    // A retry has no plan, so the user follows the advice in its warning.
    const retryAt =
      (index: number): Steps[string] =>
      async ({ published }, real) =>
        published.length > 0 &&
        WARNING.test(String(await real.retry(published.at(index)!))) &&
        real.update(retry());
    const steps: Steps = {
      publish: (user) => user.publish(["good"]),
      "publish and reject": (user) => user.publish(["bad"]),
      delay: update({ delayMs: 4.95 * HOUR }),
      "remove delay": update({ delayMs: 0 }),
      limit: update(retry(1.9 * HOUR)),
      wait: (_, real) => real.wait(1),
      "catch up": (user) => user.finishJob(),
      cancel: (user) => user.run(job("CANCEL")),
      undo: (user) => user.run(job("UNDO_CANCEL"), WARNING),
      recover: (user) => user.run(job("FAILED"), WARNING),
      resend: (user) => user.run(job("ALL"), WARNING),
      "retry first": retryAt(0),
      "retry last": retryAt(-1),
    };
    it("if a maximum age is set while the queued history still waits", async () => {
      await using real = await createRealSubscription(
        db,
        clock,
        { kind, ordered: true, maxAge: undefined, delays: [] },
        HISTORY,
      );
      const user = new User(real, HISTORY);
      await user.finishJob();
      expect(String(await real.checkUpdate(retry(HOUR)))).toMatch(WARNING);
      await user.drain();
      expect(await real.checkUpdate(retry(HOUR))).toEqual([]);
    });

    const example = (...names: string[]) => ({
      hasHistory: false,
      hasLimit: !names.includes("limit"),
      names,
    });
    holds(
      fc.record({
        hasHistory: fc.constantFrom(false, false, true),
        hasLimit: fc.boolean(),
        names: anyOf(steps, 25),
      }),
      {
        "if the delay is removed": example("delay", "publish", "remove delay", "publish"),
        "if the maximum age comes last": example(
          "delay",
          "publish",
          "remove delay",
          "publish",
          "delay",
          "limit",
        ),
        "in a recovery": example("publish and reject", "delay", "publish", "recover"),
        "in a retry": example("delay", "publish", "publish", "retry last"),
        "in an undo": example("delay", "publish", "cancel", "remove delay", "undo", "publish"),
        "in a catch-up": { ...example("publish"), hasHistory: true },
        "if a catch-up gets a maximum age": { ...example("publish", "limit"), hasHistory: true },
      },
      async ({ hasHistory, hasLimit, names }) => {
        const history = hasHistory ? HISTORY : [];
        const settings = { kind, ordered: true, maxAge: hasLimit ? 1.9 : undefined, delays: [] };
        await using real = await createRealSubscription(db, clock, settings, history);
        if (WARNING.test(String(real.warnings))) await real.update(retry());
        const user = new User(real, history);
        // The consumer keeps up, so only Weir can make a delivery wait.
        for (const name of [...names, "wait", "wait", "catch up", "wait", "wait", "wait"]) {
          await steps[name]!(user, real);
          await user.drain(({ type }) => (type === "bad" ? "REJECTED" : "SUCCEEDED"));
          for (const [id, status] of await real.statuses())
            assert(status !== "EXPIRED", `${id} has expired.`);
        }
      },
    );
  });

  describe("a key's first attempts come in order and without a hole, unless a plan warns", () => {
    const WARNING = /out of order|after any later event/;
    const steps: Steps = {
      ...CONSUMING,
      reject: (user) => user.answer("REJECTED"),
      publish: (user) => user.publish(["good"]),
      "publish bad": (user) => user.publish(["bad"]),
      "catch up": (user) => user.finishJob(),
      async expire(_, real) {
        await real.wait(5);
        await real.expire();
      },
      "cancel bad": (user) => user.run(job("CANCEL", "bad")),
      undo: (user) => user.run(job("UNDO_CANCEL"), WARNING),
      recover: (user) => user.run(job("FAILED"), WARNING),
      backfill: (user) => user.run(job("MISSING"), WARNING),
      widen(_, real) {
        const changes = { filter: `source = "/${real.id}"` };
        return real.checkUpdate(changes).then(
          () => real.update(changes),
          (error: unknown) => expect(String(error)).toContain("during its catch-up"),
        );
      },
    };
    const example = (...names: string[]) => ({
      isNarrow: names.includes("widen"),
      hasLimit: names.includes("expire"),
      names,
    });
    const overtake = ["publish", "catch up", "cancel bad", "receive"];
    holds(
      fc.record({ isNarrow: fc.boolean(), hasLimit: fc.boolean(), names: anyOf(steps, 40) }),
      {
        "if the filter is widened during a catch-up": example("publish", "publish bad", "widen"),
        "if a past event is undone after a new one was delivered": example(...overtake, "succeed", "undo"),
        "if it is undone after a new one was rejected": example(...overtake, "reject", "undo"),
        "if it is undone while a new one is on its way": example(...overtake, "undo"),
        "if an expired event is recovered": example("catch up", "expire", "publish", "recover"),
      },
      async ({ isNarrow, hasLimit, names }) => {
        const settings = { kind, ordered: true, maxAge: hasLimit ? 4.9 : undefined, delays: DELAYS };
        await using real = await createRealSubscription(db, clock, settings, HISTORY);
        if (isNarrow) await real.update({ filter: `source = "/${real.id}" AND type = "good"` });
        const user = new User(real, HISTORY);
        for (const name of [...names, "catch up"]) await steps[name]!(user, real);
        await user.drain();
        await real.wait(1);
        await user.drain();

        // Once an event of a type has matched the filter, every later one is owed, unless it has visibly ended.
        const statuses = await real.statuses();
        const matched = new Set(isNarrow ? ["good"] : ["good", "bad"]);
        const owed = user.published.filter(({ id, type }) => {
          if (statuses.has(id)) matched.add(type);
          return (
            user.arrived.has(id) ||
            (matched.has(type) && !["CANCELLED", "EXPIRED"].includes(statuses.get(id) ?? ""))
          );
        });
        assert.deepEqual(
          [...user.arrived],
          owed.map(({ id }) => id),
        );
      },
    );
  });
});
