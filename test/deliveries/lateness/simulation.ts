import assert from "node:assert/strict";

import { type Database } from "#postgres/db/pool.ts";
import { expireConsumers, saveConsumers } from "#postgres/subscriptions/consumers.ts";
import { withQueue } from "#postgres/subscriptions/queue.ts";
import { updateSubscription } from "#postgres/subscriptions/store.ts";

import { MINUTE, PULL } from "../../support/deliveries/queue.ts";
import { type Clock } from "../../support/deliveries/clock.ts";
import { type Event, type Job } from "../reference/commands.ts";
import { createRealSubscription } from "../reference/real.ts";
import { MAX_ROUNDS } from "../reference/receivers.ts";
import { type Behaviour, CONSUMER_NAMES, type Settings, type Step } from "./history.ts";
import { Ledger } from "./ledger.ts";

/** Time passes in whole minutes. These lie between two, or beyond the history, so that their jitter decides nothing. */
const RETRY_MINUTES = [0.5, 1.5, 1.5, 5_000];
const BACKOFF_MINUTES = 4.5;
const POSTPONEMENT_MINUTES = 20;
const CATCH_UP_MINUTES = 20;

/** A real subscription with its consumers or its endpoint, and the ledger of what they have done. */
export interface Simulation extends AsyncDisposable {
  readonly id: string;
  readonly ledger: Ledger;
  take(step: Step): Promise<void>;
}

/** A database can have one at a time. */
export async function startSimulation(db: Database, clock: Clock, settings: Settings): Promise<Simulation> {
  const { kind, ordered, lateAfter, delay = 0, pastEvents = 0 } = settings;
  const ledger = new Ledger(settings);
  const behaviours = new Map<string, Behaviour>();
  /** The processes that are running, each with the ids of the events on which it hangs. */
  const running = new Map<number, string[]>();

  const past = Array.from({ length: pastEvents }, (_, index) => createEvent(index % 2, "succeeds"));
  const inHours = {
    delays: RETRY_MINUTES.map((minutes) => minutes / 60),
    delay: delay / 60,
    maxAge: undefined,
  };
  const real = await createRealSubscription(db, clock, { kind, ordered, ...inHours }, past);
  const { receiver } = real;
  await withQueue(db, real.key, (locked) =>
    updateSubscription(locked, {
      ...(kind === "pull" && { destination: PULL }),
      ...(lateAfter !== undefined && { lateAfterMs: lateAfter * MINUTE }),
    }),
  );
  if (pastEvents > 0) {
    await wait(CATCH_UP_MINUTES);
    await completeJob();
    ledger.endCatchUp();
  }

  function createEvent(key: number, behaviour: Behaviour): Event {
    const id = `e${behaviours.size}`;
    behaviours.set(id, behaviour);
    ledger.publish(id, key);
    return { id, key, type: "good", waited: 0 };
  }

  async function recordCall(name: string, { isStop = false } = {}): Promise<void> {
    const lastSeenAt = performance.now();
    const stoppedAt = isStop ? lastSeenAt : undefined;
    await saveConsumers(db, [
      { subscription: real.key, name, instance: "", client: "", lastSeenAt, stoppedAt },
    ]);
  }

  /** Also yields the attempts that begin meanwhile. */
  function* begunAttempts(): Generator<string> {
    while (receiver.begun.length > 0) {
      const id = receiver.begun.shift()![0]!;
      ledger.beginAttempt(id);
      yield id;
    }
  }

  async function handle(id: string, hanging?: string[]): Promise<unknown> {
    const behaviour = behaviours.get(id);
    if (behaviour === "succeeds") return receiver.end(id, "SUCCEEDED");
    if (behaviour === "hangs" && hanging) return hanging.push(id);
    if (behaviour === "postpones once" && receiver.postpone) {
      behaviours.set(id, "succeeds");
      ledger.postpone(id, POSTPONEMENT_MINUTES);
      return receiver.postpone(id, clock.now() + POSTPONEMENT_MINUTES * MINUTE);
    }
    if (behaviour === "backs off" && receiver.backOff) return receiver.backOff(id, BACKOFF_MINUTES * MINUTE);
    ledger.failAttempt(id);
    return receiver.end(id, behaviour === "rejects" ? "REJECTED" : "RETRYABLE");
  }

  /** Meanwhile, running processes extend their leases and keep calling, and Weir does its housekeeping. */
  async function wait(minutes: number): Promise<void> {
    ledger.wait(minutes);
    await clock.advance(minutes * MINUTE);
    for (const [process, hanging] of running) {
      for (const id of hanging) await receiver.extend!(id, PULL.leaseMs);
      await recordCall(CONSUMER_NAMES[process]!);
    }
    await real.expire();
    await expireConsumers(db);
  }

  async function completeJob(): Promise<void> {
    for (let round = 0; (await real.takeStep()) !== "completed"; round++)
      assert(round < MAX_ROUNDS, "The job does not end.");
  }

  async function runJob(mode: Job["mode"]): Promise<void> {
    await real.startJob({ mode, type: undefined });
    await completeJob();
  }

  async function apply(step: Step): Promise<unknown> {
    switch (step.do) {
      case "publish":
        for (const behaviour of step.events) real.accept(createEvent(step.key, behaviour));
        return real.store(step.key, Infinity);
      case "work": {
        await receiver.begin(step.limit, {}, []);
        if (kind === "push") return;
        const hanging = running.get(step.process) ?? [];
        running.set(step.process, hanging);
        for (const id of begunAttempts()) await handle(id, hanging);
        return recordCall(CONSUMER_NAMES[step.process]!);
      }
      case "kill":
        return kind === "push" ? real.restart() : running.delete(step.process);
      case "stop":
        for (const id of running.get(step.process) ?? []) await receiver.release!(id);
        return running.delete(step.process) && recordCall(CONSUMER_NAMES[step.process]!, { isStop: true });
      case "peek":
        if (kind === "push") return;
        await receiver.begin(1, {}, []);
        for (const id of begunAttempts()) {
          if (step.andThen === "release") await receiver.release!(id);
          if (step.andThen === "acknowledge") await receiver.end(id, "SUCCEEDED");
        }
        return recordCall("");
      case "wait":
        return wait(step.minutes);
      case "fix":
        for (const id of behaviours.keys()) behaviours.set(id, "succeeds");
        return;
      case "pause":
      case "resume":
        ledger[step.do]();
        return real[step.do]();
      case "cancel":
        return runJob("CANCEL");
      case "undo":
        await runJob("UNDO_CANCEL");
        return ledger.endUndo();
      case "recover":
        await runJob("FAILED");
        return ledger.endRecovery();
    }
  }

  return {
    id: real.id,
    ledger,
    async take(step) {
      await apply(step);
      // A worker also sends a webhook's deliveries as soon as they are stored.
      for (const id of begunAttempts()) await handle(id);
      ledger.observe(await real.statuses());
    },
    [Symbol.asyncDispose]: () => real[Symbol.asyncDispose](),
  };
}
