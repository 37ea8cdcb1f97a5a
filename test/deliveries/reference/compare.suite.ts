import assert from "node:assert/strict";
import * as fc from "fast-check";
import { beforeAll, it } from "vitest";

import { type Database } from "#postgres/db/pool.ts";

import { type Clock } from "../../support/deliveries/clock.ts";
import { openModelDatabase } from "../../support/deliveries/model-database.ts";
import {
  anyCommands,
  anySettings,
  anySharingCommands,
  anySharingSettings,
  type Command,
  type Event,
  KEYS,
  type Settings,
} from "./commands.ts";
import { isUnfinished, type Status } from "./model-state.ts";
import { Model } from "./model.ts";
import { createRealSubscription, HOUR } from "./real.ts";
import { MAX_ROUNDS } from "./receivers.ts";
import { SharingPromises } from "./sharing.ts";

const KINDS = ["push", "pull", "coalescing pull"] as const;
/** One more could open a webhook's circuit, which the model does not have. */
const MAX_FAILURES_IN_A_ROW = 4;
/** How many deliveries a worker reads at first. */
const FIRST_READ = 8;

/** Limits and turns multiply the combinations of settings, so even a short run tries this many sequences. */
const MIN_SHARING_RUNS = 20;

/** Every run ends by removing the reasons to wait, which shows a delivery that is stuck. */
const ENDING: readonly Command[] = [
  ...KEYS.map((key) => ({ do: "store", key, count: Infinity }) as const),
  { do: "take steps", count: Infinity },
  { do: "resume" },
  { do: "restart" },
  { do: "begin attempts", limit: 500 },
];

/** Runs commands on a new subscription, and returns how its deliveries end. It rejects if Weir and the model differ. */
type Compare = (settings: Settings, commands: readonly Command[]) => Promise<readonly Status[]>;

/** Tests each kind of subscription with random sequences of commands, and returns a function for hand-picked ones. */
export function testAgainstModel(seed: number, defaultRuns: number): Compare {
  const numRuns = Number(process.env["WEIR_TEST_MODEL_RUNS"] ?? defaultRuns);
  let db: Database;
  let clock: Clock;

  beforeAll(async () => {
    const database = await openModelDatabase();
    ({ db, clock } = database);
    return () => database[Symbol.asyncDispose]();
  });

  const compare: Compare = (settings, commands) => run(db, clock, settings, commands);

  // Shrinking a failure takes hundreds of runs.
  const timeout = 300_000 + numRuns * 5_000;
  const agree = async (settings: Settings, commands: readonly Command[]): Promise<void> =>
    void (await compare(settings, commands));
  const options = {
    numRuns,
    noDefaultPlugins: true,
    plugins: [fc.unbiased(), fc.defaultReporter({ includeErrorInReport: true })],
  };
  it.each(KINDS)(`a %s subscription behaves like the model, with the seed ${seed}`, { timeout }, (kind) =>
    fc.assert(fc.property(anySettings(kind), anyCommands, agree), {
      ...options,
      seed: seed * KINDS.length + KINDS.indexOf(kind),
    }),
  );
  it(`limits and turns keep their promises, with the seed ${seed}`, { timeout }, () =>
    fc.assert(fc.property(anySharingSettings, anySharingCommands, agree), {
      ...options,
      seed,
      numRuns: Math.max(numRuns, MIN_SHARING_RUNS),
    }),
  );

  it(`handovers behave like the model, with the seed ${seed}`, { timeout }, async () => {
    const taken = { handovers: 0 };
    const settings: Settings = { kind: "pull", ordered: false, maxAge: undefined, delays: [0.5] };
    const wait: Command = { do: "begin attempts", limit: 2, keepsWaiting: true };
    await fc.assert(
      fc.property(
        anyCommands,
        async (commands) => void (await run(db, clock, settings, [wait, ...commands], taken)),
      ),
      { ...options, seed },
    );
    assert(taken.handovers > 0, "No delivery was handed over.");
  });
  return compare;
}

/** Gives each command to Weir and to the model, and compares them after each. */
async function run(
  db: Database,
  clock: Clock,
  settings: Settings,
  commands: readonly Command[],
  taken = { handovers: 0 },
): Promise<readonly Status[]> {
  const published = (settings.history ?? []).map((key, index): Event => ({
    id: `e${index}`,
    key,
    type: "good",
    tenant: ["a", "b"][index % 3],
    waited: 0,
  }));
  await using real = await createRealSubscription(db, clock, settings, published);
  const hasSharing = settings.sharing !== undefined;
  if (hasSharing) await clock.stop();
  const sharing = new SharingPromises(settings.sharing ?? {}, () => clock.now());
  const model = new Model(settings, published, sharing);
  let failuresInARow = 0;

  const compare = async (): Promise<void> =>
    model.observe(await real.statuses(), real.receiver.begun.splice(0));

  function accept(event: Event): void {
    model.accept(event);
    real.accept(event);
  }

  async function takeSteps(count: number): Promise<void> {
    for (let step = 0; step < count && model.job !== undefined; step++) {
      assert(step < MAX_ROUNDS, "The job does not end.");
      const state = await real.takeStep();
      model.observeStep(await real.statuses());
      await compare();
      if (state === "running") continue;
      model.assertJobIs(state);
      if (state === "waiting") return;
      model.job = undefined;
    }
  }

  async function apply(command: Command): Promise<unknown> {
    switch (command.do) {
      case "publish": {
        const { count, key, type, tenant, waited, date = 0 } = command;
        for (let index = 0; index < count; index++) {
          published.push({ id: `e${published.length}`, key, type, tenant, waited, date });
          accept(published.at(-1)!);
        }
        return command.store && apply({ do: "store", key, count: Infinity });
      }
      case "repeat": {
        const event = pick(published, command.nth);
        return event && accept(event);
      }
      case "store": {
        model.store(command.key, command.count);
        await real.store(command.key, command.count);
        const begun = real.receiver.begun.flat();
        taken.handovers += begun.length;
        await compare();
        for (const { id, attempt } of model.inFlight)
          if (begun.includes(id)) attempt!.waitId = real.receiver.lastWaitId?.();
        return;
      }
      case "abandon wait": {
        const waitId = pick(
          model.inFlight.flatMap(({ attempt }) => attempt!.waitId ?? []),
          command.nth,
        );
        if (waitId === undefined) return;
        for (const delivery of model.inFlight)
          if (delivery.attempt!.waitId === waitId) model.release(delivery);
        return real.receiver.abandon!(waitId);
      }
      case "begin attempts": {
        const acknowledged = settings.kind === "push" ? [] : model.inFlight.slice(0, command.acks ?? 0);
        for (const delivery of acknowledged) model.endAttempt(delivery, "SUCCEEDED");
        model.expireLeases("pull");
        const hasSeenAll = await real.receiver.begin(
          command.limit,
          command,
          acknowledged.map(({ id }) => id),
        );
        assert(
          !sharing.hasLimit || real.receiver.begun.length <= command.limit,
          "It prefetched despite a limit.",
        );
        await compare();
        return (
          hasSeenAll &&
          model.assertNothingDue(Math.min(command.limit, FIRST_READ, sharing.readSize), real.receiver.waitMs)
        );
      }
      case "end attempt": {
        const delivery = pick(model.inFlight, command.nth);
        if (delivery === undefined) return;
        let { outcome } = command;
        if (settings.kind === "push" && failuresInARow === MAX_FAILURES_IN_A_ROW) outcome = "SUCCEEDED";
        failuresInARow = outcome === "RETRYABLE" ? failuresInARow + 1 : 0;
        model.endAttempt(delivery, outcome);
        return real.receiver.end(delivery.id, outcome);
      }
      case "release": {
        const delivery = pick(model.inFlight, command.nth);
        if (delivery === undefined || real.receiver.release === undefined) return;
        model.release(delivery);
        return real.receiver.release(delivery.id);
      }
      case "postpone": {
        const delivery = pick(model.inFlight, command.nth);
        if (delivery === undefined || real.receiver.postpone === undefined) return;
        model.postpone(delivery, command.hours);
        return real.receiver.postpone(delivery.id, clock.now() + command.hours * HOUR);
      }
      case "back off": {
        const delivery = pick(model.inFlight, command.nth);
        if (delivery === undefined || real.receiver.backOff === undefined) return;
        model.backOff(delivery, command.hours);
        return real.receiver.backOff(delivery.id, command.hours * HOUR);
      }
      case "set delay":
        if (settings.kind === "coalescing pull") return;
        model.setDelay(command.hours);
        return real.setDelay(command.hours);
      case "set sharing":
        sharing.change(command.sharing);
        return real.setSharing(command.sharing);
      case "wait briefly":
        return clock.advance(command.ms);
      case "count":
        return assert.deepEqual(await real.count(), model.count());
      case "start job":
        if (model.job !== undefined) return;
        model.startJob(command);
        await real.startJob(command);
        return takeSteps(command.steps);
      case "take steps":
        return takeSteps(command.count);
      case "stop job":
        model.job = undefined;
        return real.stopJob();
      case "wait":
        model.wait(command.hours);
        return real.wait(command.hours);
      case "expire":
        model.expireLeases("worker");
        await real.expire();
        await compare();
        return model.assertNothingTooOld();
      case "retry":
      case "erase": {
        const delivery = pick(model.deliveries, command.nth);
        if (delivery === undefined) return;
        model[command.do](delivery);
        return real[command.do](delivery);
      }
      case "pause":
      case "resume":
      case "restart":
        model[command.do]();
        return real[command.do]();
    }
  }

  for (const command of [...commands, ...ENDING]) {
    // Weir tells by their times what happened before a job began, and which lease is the current one.
    if (hasSharing) await clock.advance(1);
    await apply(command);
    await compare();
  }
  // A limit is a reason to wait that the ending does not remove, so only finishing every delivery shows that none is stuck.
  if (hasSharing)
    for (let round = 0; model.deliveries.some(isUnfinished); round++) {
      assert(round < MAX_ROUNDS, "The backlog does not drain.");
      await apply({ do: "wait", hours: 1 });
      await apply({ do: "begin attempts", limit: 10, maxRunLength: 10, acks: Infinity });
    }
  return model.deliveries.map(({ status }) => status);
}

function pick<T>(items: readonly T[], nth: number): T | undefined {
  return items[nth % items.length];
}
