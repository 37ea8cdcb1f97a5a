import assert from "node:assert/strict";

import { type Event, type Job, LEASE, type Outcome, partitionOf, type Settings } from "./commands.ts";
import {
  canChange,
  CHANGED_BY,
  type Delivery,
  isUnfinished,
  type LogRecord,
  matches,
  type RunningJob,
  scheduleOf,
  type Status,
} from "./model-state.ts";
import { type SharingPromises } from "./sharing.ts";

// What the manual's guides and pages of limits promise of one subscription. It shares no code with Weir.
//
// Most commands have one right result. But Weir may choose when to expire or coalesce a delivery, and how much one step of a
// job does. So `observe` accepts such a change if a rule allows it, and the `assert` methods say by when it is due.

const EXTRA_ATTEMPTS = 3;
/** Coalescing compares an event with at least this many of the next and of the last events of its subject. */
const COMPARED = 100;

export class Model {
  /** In the order in which their events were stored. */
  readonly deliveries: Delivery[] = [];
  job: RunningJob | undefined;
  private readonly settings: Settings;
  private readonly sharing: SharingPromises;
  private unstored: LogRecord[] = [];
  private now = 0;
  private lastExpiry = -Infinity;
  private places = 0;
  private isPaused = false;
  private delay: number;

  constructor(settings: Settings, history: readonly Event[], sharing: SharingPromises) {
    this.sharing = sharing;
    this.settings = settings;
    this.delay = settings.delay ?? 0;
    for (const event of history) this.add(event, 0).status = "MISSING";
    if (history.length > 0) this.startJob({ mode: "CATCH_UP", type: undefined });
  }

  get inFlight(): readonly Delivery[] {
    return this.deliveries.filter(({ attempt }) => attempt !== undefined);
  }

  accept(event: Event): void {
    this.unstored.push({ event, ageFrom: this.now - event.waited });
  }

  store(key: number, count: number): void {
    const batch = this.unstored
      .filter(({ event }) => partitionOf(event.key) === partitionOf(key))
      .slice(0, count);
    this.unstored = this.unstored.filter((record) => !batch.includes(record));
    for (const { event, ageFrom } of batch) if (this.find(event.id) === undefined) this.add(event, ageFrom);
  }

  wait(hours: number): void {
    this.now += hours;
  }

  pause(): void {
    this.isPaused = true;
    this.change();
  }

  setDelay(hours: number): void {
    this.delay = hours;
    this.change();
  }

  count(): { backlog: number; scheduled: number } {
    const unfinished = this.deliveries.filter(isUnfinished).toSorted((a, b) => a.place - b.place);
    const scheduled = unfinished.filter(({ key, notBefore }) => {
      const first = this.settings.ordered ? unfinished.find((other) => other.key === key) : undefined;
      return Math.max(notBefore, first?.notBefore ?? 0) > this.now;
    }).length;
    return { backlog: unfinished.length - scheduled, scheduled };
  }

  resume(): void {
    this.pause();
    this.isPaused = false;
    for (const delivery of this.deliveries) if (delivery.status === "RETRYING") delivery.dueAt = this.now;
  }

  /** A crash loses the requests in flight, which use up no attempt. Pull leases go on. */
  restart(): void {
    if (!this.isPulled) for (const delivery of this.inFlight) delivery.attempt = undefined;
  }

  retry(delivery: Delivery): void {
    if (delivery.status === "MISSING") return;
    if (delivery.status === "CANCELLING") this.undo(delivery);
    delivery.notBefore = this.now;
    delivery.ageFrom = Math.min(delivery.ageFrom, this.now);
    if (isUnfinished(delivery)) delivery.dueAt = this.now;
    else if (!delivery.isErased) this.queueAgain(delivery);
  }

  erase(delivery: Delivery): void {
    if (isUnfinished(delivery) || CHANGED_BY.FAILED.includes(delivery.status))
      delivery.status = "EVENT_ERASED";
    if (this.isPulled) delivery.attempt = undefined;
    delivery.isErased = true;
    this.sharing.erase(delivery);
  }

  startJob(job: Job): void {
    const awaited = job.mode === "CANCEL" ? [...this.unstored] : [];
    const owed = [
      ...this.deliveries.filter((delivery) => canChange(job, delivery)),
      ...awaited.map(({ event }) => event).filter((event) => matches(job, event) && !this.find(event.id)),
    ];
    this.job = { ...job, awaited, owed: new Set(owed.map(({ id }) => id)) };
  }

  endAttempt(delivery: Delivery, outcome: Outcome, isRetriedAtOnce = false): void {
    const { isSuperseded, isOutdated, isOfOldSchedule } = delivery.attempt!;
    delivery.attempt = undefined;
    delivery.suspicion = undefined;
    delivery.wasAttempted = true;
    if (isSuperseded || delivery.isErased) return;
    if (outcome === "SUCCEEDED") delivery.status = "DELIVERED";
    else if (delivery.status === "CANCELLING") delivery.status = "CANCELLED";
    else if (!isUnfinished(delivery) || isOfOldSchedule) return;
    else if (outcome === "REJECTED") delivery.status = "REJECTED";
    else {
      const delay = isRetriedAtOnce ? 0 : scheduleOf(this.settings)[delivery.failures];
      delivery.failures += 1;
      delivery.dueAt = this.now + (isOutdated ? 0 : (delay ?? 0));
      const isInVain = this.settings.ordered && this.isTooOld(delivery, delivery.dueAt);
      delivery.status = delay === undefined ? "RETRIES_EXHAUSTED" : isInVain ? "EXPIRED" : "RETRYING";
    }
  }

  release(delivery: Delivery): void {
    delivery.attempt = undefined;
    if (delivery.status === "CANCELLING") delivery.status = "CANCELLED";
  }

  postpone(delivery: Delivery, hours: number): void {
    this.release(delivery);
    delivery.suspicion = undefined;
    if (!isUnfinished(delivery)) return;
    if (this.isTooOld(delivery, this.now + hours)) delivery.status = "EXPIRED";
    else delivery.notBefore = this.now + hours;
  }

  backOff(delivery: Delivery, hours: number): void {
    this.release(delivery);
    delivery.dueAt = this.now + hours;
    if (isUnfinished(delivery) && this.isTooOld(delivery, delivery.dueAt)) delivery.status = "EXPIRED";
  }

  /** A lease that has run out is a failed attempt unless it is in a run or was handed over, from when a pull or a worker notices it. */
  expireLeases(by: "pull" | "worker"): void {
    if (!this.isPulled || (by === "pull" && this.isPaused)) return;
    const leases = this.inFlight.map((delivery) => ({ delivery, start: delivery.attempt!.startedAt }));
    const { lastExpiry } = this;
    for (const { delivery, start } of leases.filter((lease) => this.now > lease.start + LEASE)) {
      this.lastExpiry = Math.max(this.lastExpiry, start + LEASE);
      if (delivery.attempt!.isInRun || delivery.attempt!.waitId !== undefined) {
        this.release(delivery);
        delivery.suspicion = "run expired";
        continue;
      }
      const suspicion = delivery.suspicion === "run expired" ? undefined : delivery.suspicion;
      const isIsolated = suspicion === "isolated";
      const latestStart = start + (isIsolated ? LEASE / 2 : LEASE);
      const isAmongOthers =
        start < lastExpiry ||
        leases.some((other) => other.delivery !== delivery && other.start < latestStart);
      const isLast = delivery.failures >= scheduleOf(this.settings).length;
      this.endAttempt(
        delivery,
        "RETRYABLE",
        isAmongOthers && (isLast ? !this.isOnLastExtra(delivery) : !isIsolated),
      );
      delivery.suspicion = isAmongOthers && !isLast && suspicion === undefined ? "suspected" : "isolated";
    }
  }

  /** Follows what a step of the job did, as far as the job may do it. */
  observeStep(statuses: ReadonlyMap<string, Status>): void {
    const job = this.job!;
    for (const delivery of this.deliveries) {
      if ((statuses.get(delivery.id) ?? "MISSING") === delivery.status || !canChange(job, delivery)) continue;
      if (delivery.status === "MISSING") this.backfill(delivery, job);
      else if (job.mode === "UNDO_CANCEL") this.undo(delivery);
      else if (job.mode !== "CANCEL") this.queueAgain(delivery);
      else if (this.isWithheld(delivery))
        delivery.status = this.isLeased(delivery) ? "CANCELLING" : "CANCELLED";
    }
  }

  /** Compares Weir's deliveries with the model's, and checks the attempts that it has begun. Both are by event id. */
  observe(statuses: ReadonlyMap<string, Status>, begun: readonly (readonly string[])[]): void {
    assert.equal(
      statuses.size,
      this.deliveries.filter(({ status }) => status !== "MISSING").length,
      "Each stored event must have one delivery.",
    );
    for (const delivery of this.deliveries) {
      const status = statuses.get(delivery.id) ?? "MISSING";
      if (status === "EXPIRED" && this.isWaiting(delivery) && this.isTooOld(delivery))
        delivery.status = status;
      if (status === "COALESCED" && this.isWaiting(delivery) && this.isReplaced(delivery))
        delivery.status = status;
      assert(status === delivery.status, `${delivery.id} is ${status}, but should be ${delivery.status}.`);
      if (this.job !== undefined && !canChange(this.job, delivery)) this.job.owed.delete(delivery.id);
    }
    for (const run of begun)
      this.begin(
        run.map((id) => this.find(id)!),
        begun.length === 1,
      );
    this.observeEligible();
  }

  /** Weir has found nothing more to attempt, with reads of at least this many deliveries, and will look again in `waitMs`. */
  assertNothingDue(readSize: number, waitMs: number = Infinity): void {
    // Others may wait for a cancellation's next steps if what it withholds fills a read, or may yet replace them.
    const withheld = this.deliveries.filter((delivery) => this.isWithheld(delivery));
    if (withheld.length >= (this.settings.kind === "coalescing pull" ? 1 : readSize)) return;
    const { sharing, inFlight } = this;
    for (const delivery of this.deliveries) {
      if (this.reasonToWait(delivery) || !sharing.hasRoom(delivery, inFlight)) continue;
      assert(waitMs <= sharing.rateWaitMs, `${delivery.id} is due, but was left waiting for ${waitMs} ms.`);
    }
  }

  /** A worker has looked for deliveries past the maximum age. */
  assertNothingTooOld(): void {
    for (const delivery of this.deliveries)
      assert(!(this.isWaiting(delivery) && this.isTooOld(delivery)), `${delivery.id} should have expired.`);
  }

  /** The job has no step left to take. */
  assertJobIs(state: "completed" | "waiting"): void {
    const { owed, awaited } = this.job!;
    const expected = awaited.some((record) => this.unstored.includes(record)) ? "waiting" : "completed";
    assert(state === expected, `The job is ${state}, but should be ${expected}.`);
    for (const { id } of this.deliveries) assert(!owed.has(id), `The job is ${state}, but has missed ${id}.`);
  }

  private begin(run: readonly Delivery[], isOnlyRun: boolean): void {
    const { kind, ordered, maxAge } = this.settings;
    const isInRun = run.length > 1;
    assert(
      !isInRun || (kind === "pull" && ordered && maxAge === undefined && !this.sharing.hasLimit),
      "The subscription may not have runs.",
    );
    this.observeEligible();
    this.sharing.observeTurn(run[0]!);
    for (const [index, delivery] of run.entries()) {
      const { id, key, suspicion } = delivery;
      const reason = this.reasonToWait(delivery, run.slice(0, index));
      assert(reason === undefined, `${id} was attempted, but ${reason}.`);
      assert(!this.isTooOld(delivery), `${id} was attempted, but it is too old.`);
      assert(!this.isReplaced(delivery, COMPARED), `${id} was attempted, but a later event replaces it.`);
      assert(key === run[0]!.key, `${id} is in the run of another key.`);
      assert(suspicion === undefined || !isInRun, `${id} is in a run, but its last lease expired.`);
      assert(suspicion !== "isolated" || isOnlyRun, `${id} was not handed out alone.`);
      this.sharing.observeLease(delivery, this.inFlight);
      delivery.attempt = { startedAt: this.now, isInRun };
    }
  }

  private observeEligible(): void {
    if (this.settings.sharing === undefined) return;
    const groups = new Set<string>();
    for (const each of this.deliveries)
      if (
        !groups.has(each.group) &&
        each.suspicion !== "isolated" &&
        !this.isTooOld(each) &&
        !this.reasonToWait(each)
      )
        groups.add(each.group);
    // A group may wait for a cancellation's next steps, as a whole subscription may.
    for (const each of this.deliveries) if (this.isWithheld(each)) groups.delete(each.group);
    this.sharing.observeEligible(groups, this.inFlight);
  }

  private reasonToWait(delivery: Delivery, earlierInRun: readonly Delivery[] = []): string | undefined {
    if (!isUnfinished(delivery)) return `it is ${delivery.status}`;
    if (delivery.attempt !== undefined) return "it is in flight already";
    if (this.isPaused) return "the subscription is paused";
    if (delivery.dueAt > this.now) return "its retry or backoff is not over";
    if (delivery.notBefore > this.now) return "it is scheduled";
    if (this.isWithheld(delivery)) return "a running cancellation covers it";
    if (delivery.suspicion === "isolated" && this.isIsolating) return "another isolated delivery is leased";
    if (!this.settings.ordered) return undefined;
    if (this.job?.mode === "UNDO_CANCEL") return "an undo is running";
    if (this.job?.mode === "CATCH_UP") return "the past is not queued yet";
    const ahead = this.deliveries.find(
      (other) =>
        other.key === delivery.key &&
        !earlierInRun.includes(other) &&
        (other.attempt || (isUnfinished(other) && other.place < delivery.place)),
    );
    return ahead && `${ahead.id} is ahead of it`;
  }

  private get isIsolating(): boolean {
    return this.inFlight.some(
      (each) =>
        each.suspicion === "isolated" && (each.attempt!.startedAt === this.now || this.isOnLastExtra(each)),
    );
  }

  private isOnLastExtra({ failures }: Delivery): boolean {
    return failures === scheduleOf(this.settings).length + EXTRA_ATTEMPTS;
  }

  private isReplaced(delivery: Delivery, compared: number = Infinity): boolean {
    if (this.settings.kind !== "coalescing pull") return false;
    return this.deliveries
      .slice(this.deliveries.indexOf(delivery) + 1)
      .filter(
        (later) =>
          later.key === delivery.key && !later.isErased && (isUnfinished(later) || later.wasAttempted),
      )
      .filter((_, index, { length }) => index < compared || index >= length - compared)
      .filter((later) => (later.date ?? 0) >= (delivery.date ?? 0))
      .some(
        (later) =>
          later.wasAttempted ||
          this.isLeased(later) ||
          (isUnfinished(later) && Math.max(later.notBefore, later.dueAt) > this.now) ||
          (isUnfinished(later) && !this.isWithheld(later) && !this.isTooOld(later)),
      );
  }

  private isTooOld({ ageFrom }: Delivery, at: number = this.now): boolean {
    return at - ageFrom > (this.settings.maxAge ?? Infinity);
  }

  private isWithheld({ id }: Delivery): boolean {
    return this.job?.mode === "CANCEL" && this.job.owed.has(id);
  }

  private isLeased({ attempt }: Delivery): boolean {
    return this.isPulled && attempt !== undefined;
  }

  private isWaiting(delivery: Delivery): boolean {
    return isUnfinished(delivery) && !this.isLeased(delivery);
  }

  private get isPulled(): boolean {
    return this.settings.kind !== "push";
  }

  private change(): void {
    if (!this.isPulled) for (const { attempt } of this.inFlight) attempt!.isOutdated = true;
  }

  private add(event: Event, acceptedAt: number): Delivery {
    const time = acceptedAt + this.delay;
    this.deliveries.push({
      ...event,
      ...this.freshSchedule(),
      ageFrom: time,
      notBefore: time,
      group: this.sharing.groupOf(event),
      place: this.places++,
    });
    return this.deliveries.at(-1)!;
  }

  /** Past events were accepted at the time 0, and have the first places. */
  private backfill(delivery: Delivery, { mode }: Job): void {
    const { place } = delivery;
    delivery.notBefore = this.delay;
    delivery.group = this.sharing.groupOf(delivery);
    this.queueAgain(delivery);
    if (mode === "CATCH_UP") delivery.place = place;
  }

  private undo(delivery: Delivery): void {
    if (delivery.status === "CANCELLING") {
      delivery.status = delivery.failures > 0 ? "RETRYING" : "PENDING";
      return;
    }
    if (delivery.attempt !== undefined && delivery.failures > 0) delivery.attempt.isOfOldSchedule = true;
    Object.assign(delivery, this.freshSchedule());
  }

  private queueAgain(delivery: Delivery): void {
    Object.assign(delivery, this.freshSchedule(), {
      place: this.places++,
      ageFrom: Math.max(this.now, delivery.notBefore),
    });
    if (delivery.attempt !== undefined) delivery.attempt.isSuperseded = true;
  }

  private freshSchedule(): Pick<Delivery, "status" | "failures" | "dueAt" | "suspicion"> {
    return { status: "PENDING", failures: 0, dueAt: this.now, suspicion: undefined };
  }

  private find(id: string): Delivery | undefined {
    return this.deliveries.find((delivery) => delivery.id === id);
  }
}
