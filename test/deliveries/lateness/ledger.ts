import { type Status } from "../reference/model-state.ts";
import { type Settings } from "./history.ts";

// Decides which deliveries are late, from what happened to them and when. It shares no code with Weir, reads none of the times
// that Weir stores, and knows nothing of consumers, leases or conditions. Times are in minutes.
//
// A delivery is late if it is unfinished after `late_after`. Its clock starts at the latest of its queueing, the end of its or its
// key's schedule, and the end of a pause, catch-up or undo. Such a backlog, or a recovery's, is excused while it makes progress,
// except for deliveries that have failed since. That leaves some room, so the ledger gives a lower and an upper bound.

const DEFAULT_LATE_AFTER = 15;
const NEVER = -Infinity;

/** The deliveries that one pause, catch-up, undo or recovery left to do. */
interface Backlog {
  lastDeliveredAt: number;
}

interface Entry {
  readonly id: string;
  readonly key: number;
  status: Status;
  clockStart: number;
  scheduledUntil: number;
  backlog?: Backlog;
  /** It was unfinished when a backlog arose, so it may count as part of it. */
  mayBeInBacklog?: boolean;
  wasAttempted?: boolean;
  /** An attempt has failed since the latest backlog arose. */
  hasFailed?: boolean;
}

const isUnfinished = ({ status }: Entry): boolean => ["PENDING", "RETRYING", "CANCELLING"].includes(status);

export class Ledger {
  private readonly settings: Settings;
  /** By event id, in the order of the queue. */
  private readonly entries = new Map<string, Entry>();
  private now = 0;
  private isPaused = false;
  private lastUndoAt = NEVER;
  /** The last time that anything happened which could be called the progress of a backlog. */
  private lastProgressAt = NEVER;

  constructor(settings: Settings) {
    this.settings = settings;
  }

  /** The ids of the events whose deliveries are late by every reading of the rule, and by at least one. */
  get late(): { readonly certainly: readonly string[]; readonly possibly: readonly string[] } {
    const overdue = this.unfinished.filter(({ clockStart }) => !this.isPaused && !this.isRecent(clockStart));
    return {
      certainly: overdue.filter((entry) => !this.mayBeExcused(entry)).map(({ id }) => id),
      possibly: overdue.filter((entry) => !this.mustBeExcused(entry)).map(({ id }) => id),
    };
  }

  publish(id: string, key: number): void {
    const scheduledUntil = this.now + (this.settings.delay ?? 0);
    this.entries.set(id, { id, key, status: "PENDING", clockStart: this.now, scheduledUntil });
  }

  wait(minutes: number): void {
    this.now += minutes;
    this.applySchedules();
  }

  beginAttempt(id: string): void {
    this.entries.get(id)!.wasAttempted = true;
  }

  failAttempt(id: string): void {
    this.entries.get(id)!.hasFailed = true;
  }

  postpone(id: string, minutes: number): void {
    const entry = this.entries.get(id)!;
    if (entry.status !== "CANCELLING") entry.scheduledUntil = this.now + minutes;
  }

  pause(): void {
    this.isPaused = true;
  }

  resume(): void {
    if (this.isPaused) this.beginBacklog(this.unfinished);
    this.isPaused = false;
  }

  endCatchUp(): void {
    this.beginBacklog(this.unfinished);
  }

  endUndo(): void {
    this.lastUndoAt = this.now;
    this.beginBacklog(this.withStatus("CANCELLED"));
  }

  endRecovery(): void {
    const recovered = this.withStatus("REJECTED", "RETRIES_EXHAUSTED");
    for (const entry of recovered) {
      this.entries.delete(entry.id);
      this.entries.set(entry.id, entry);
    }
    if (recovered.length > 0) this.beginBacklog(recovered);
  }

  /** Notes which deliveries are finished. The reference model tests that these statuses are right. */
  observe(statuses: ReadonlyMap<string, Status>): void {
    for (const entry of this.entries.values()) {
      const status = statuses.get(entry.id)!;
      if (status === entry.status) continue;
      entry.status = status;
      if (status === "RETRYING") entry.hasFailed = true;
      if (status === "DELIVERED" && entry.backlog) entry.backlog.lastDeliveredAt = this.now;
      if (!isUnfinished(entry) && entry.mayBeInBacklog) this.lastProgressAt = this.now;
    }
    this.applySchedules();
  }

  /** Its own backlog is being delivered, and it has only waited for its turn. */
  private mustBeExcused(entry: Entry): boolean {
    const isUntouched = !entry.wasAttempted && !this.firstOfKey(entry).wasAttempted;
    return isUntouched && this.isRecent(entry.backlog?.lastDeliveredAt ?? NEVER);
  }

  /** An undo may restart every clock, and a backlog's excuse may cover the deliveries that wait behind it. */
  private mayBeExcused({ status, hasFailed }: Entry): boolean {
    if (status === "CANCELLING" || this.isRecent(this.lastUndoAt)) return true;
    return !hasFailed && this.isRecent(this.lastProgressAt);
  }

  private beginBacklog(entries: readonly Entry[]): void {
    const backlog = { lastDeliveredAt: NEVER };
    for (const entry of entries) {
      if (!isUnfinished(entry)) entry.wasAttempted = false;
      entry.backlog = backlog;
      entry.clockStart = this.now;
    }
    for (const entry of [...entries, ...this.unfinished]) {
      entry.mayBeInBacklog = true;
      entry.hasFailed = false;
    }
  }

  /** A schedule counts only as far as it has passed, because a cancellation can end that of a key early. */
  private applySchedules(): void {
    for (const entry of this.unfinished) {
      const until = Math.max(entry.scheduledUntil, this.firstOfKey(entry).scheduledUntil);
      entry.clockStart = Math.max(entry.clockStart, Math.min(until, this.now));
    }
  }

  private firstOfKey(entry: Entry): Entry {
    return this.settings.ordered ? this.unfinished.find(({ key }) => key === entry.key)! : entry;
  }

  /** A little real time passes too, so what happened exactly `late_after` ago is no longer recent. */
  private isRecent(time: number): boolean {
    return this.now - time < (this.settings.lateAfter ?? DEFAULT_LATE_AFTER);
  }

  private get unfinished(): Entry[] {
    return [...this.entries.values()].filter(isUnfinished);
  }

  private withStatus(...statuses: Status[]): Entry[] {
    return [...this.entries.values()].filter(({ status }) => statuses.includes(status));
  }
}
