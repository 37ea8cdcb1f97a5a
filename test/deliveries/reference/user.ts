import assert from "node:assert/strict";

import { type Event, type Job, type Outcome } from "./commands.ts";
import { type RealSubscription } from "./real.ts";
import { MAX_ROUNDS } from "./receivers.ts";

/** One more could open a webhook's circuit. */
const MAX_FAILURES = 4;

/** Publishes to a subscription and consumes it, and remembers only what it has seen. */
export class User {
  readonly published: Event[];
  /** Event ids, in the order of their first attempts. */
  readonly arrived: Set<string> = new Set();
  /** The ids of the events whose attempts it has not answered yet. */
  private readonly held = new Set<string>();
  private hasJob: boolean;
  private readonly real: RealSubscription;
  private failures = 0;

  constructor(real: RealSubscription, history: readonly Event[]) {
    this.real = real;
    this.published = [...history];
    this.hasJob = history.length > 0;
  }

  async publish(types: readonly Event["type"][], key = 0): Promise<void> {
    for (const type of types) {
      this.published.push({ id: `e${this.published.length}`, key, type, waited: 0 });
      this.real.accept(this.published.at(-1)!);
    }
    await this.real.store(key, Infinity);
  }

  async receive(maxRunLength = 1): Promise<void> {
    await this.real.receiver.begin(10, { maxRunLength }, []);
    this.noteArrivals();
  }

  /** Loses the attempts that it holds. */
  async crash(): Promise<void> {
    this.noteArrivals();
    this.held.clear();
    await this.real.restart();
  }

  /** Answers the oldest attempt that it holds, if any. */
  async answer(outcome: Outcome | "RELEASED"): Promise<void> {
    const [[id], { receiver }] = [this.held, this.real];
    if (id === undefined || (outcome === "RELEASED" && !receiver.release)) return;
    if (outcome === "RETRYABLE" && this.failures++ >= MAX_FAILURES) outcome = "SUCCEEDED";
    this.held.delete(id);
    await (outcome === "RELEASED" ? receiver.release!(id) : receiver.end(id, outcome));
  }

  /** Handles everything that is due. */
  async drain(outcomeOf: (event: Event) => Outcome = () => "SUCCEEDED"): Promise<void> {
    for (await this.receive(); this.held.size > 0; await this.receive())
      for (const id of this.held)
        await this.answer(outcomeOf(this.published.find((each) => each.id === id)!));
  }

  /** Runs a job to its end, unless another is running, or its plan has a warning that matches. */
  async run(job: Job, unless?: RegExp): Promise<void> {
    if (this.hasJob || unless?.test(String(await this.real.plan(job)))) return;
    await this.real.startJob(job);
    await this.finishJob();
  }

  async finishJob(): Promise<void> {
    for (let step = 0; (await this.real.takeStep()) !== "completed"; step++)
      assert(step < MAX_ROUNDS, "The job does not end.");
    this.hasJob = false;
  }

  private noteArrivals(): void {
    for (const id of this.real.receiver.begun.splice(0).flat()) {
      this.arrived.add(id);
      this.held.add(id);
    }
  }
}
