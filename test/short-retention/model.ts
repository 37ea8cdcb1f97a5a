import { type RetentionRule } from "#core/retention/rule.ts";

import { DAY_MS } from "../support/short-retention.ts";

// A plain model of the short retention. It knows no tables, and uses none of Weir's rules:
//
// - When an event is stored, it gets the long retention or that of one pattern, and keeps it.
// - It can only get a pattern that was once confirmed. Once a run has finished with a pattern, an event must get that pattern if
//   it is after every event that was published by then, and at most a day late. A clock that jumps begins that anew.
// - A run removes exactly the events whose pattern both its own and the confirmed rule cover, and whose UTC day ended `days`
//   ago by both. A run that is killed removes some of those.

/** An event that the test has published. */
export interface ModelEvent {
  readonly id: string;
  readonly source: string;
  readonly type: string;
  readonly time: number;
  readonly amount: number;
  isErased?: boolean;
  /** Null for the long retention, and undefined until the event has been seen in the store. */
  pattern?: string | null;
}

/** One run of a worker's maintenance. */
export interface Run {
  readonly confirmed: RetentionRule;
  /** The worker's settings. */
  readonly own: RetentionRule;
  /** The time on all clocks, which may be wrong. */
  readonly clock: number;
  readonly isComplete: boolean;
}

/** Whether a pattern matches a source, or all sources of another pattern. */
export function matches(pattern: string, text: string): boolean {
  return pattern.endsWith("*") ? text.startsWith(pattern.slice(0, -1)) : text === pattern;
}

const endOfDay = (time: number): number => (Math.floor(time / DAY_MS) + 1) * DAY_MS;

function endOfMonth(time: number): number {
  const date = new Date(time);
  return Date.UTC(date.getUTCFullYear(), date.getUTCMonth() + 1);
}

/** When a rule removes an event, or Infinity. An event that has not been seen yet may be in a part of its source. */
export function dueTime({ short }: RetentionRule, { pattern, source, time }: ModelEvent): number {
  if (short === undefined || pattern === null) return Infinity;
  const isCovered = short.sources.some((each) => matches(each, pattern ?? source));
  return isCovered ? endOfDay(time) + short.days * DAY_MS : Infinity;
}

/** See the top of this file. */
export class Model {
  readonly stored: Map<string, ModelEvent> = new Map();
  readonly removed: ModelEvent[] = [];
  readonly #everConfirmed = new Set<string>();
  /** For each confirmed pattern, the time from which its events must get it. */
  readonly #appliesFrom = new Map<string, number>();
  #latestTime = -Infinity;

  add(events: readonly ModelEvent[]): void {
    for (const event of events) {
      this.stored.set(event.id, event);
      this.#latestTime = Math.max(this.#latestTime, event.time);
    }
  }

  /** Returns how the store's events break the rules after a run, or after publishing if there is no `run`. `now` is the true time. */
  observe(found: ReadonlyMap<string, string | null>, now: number, run?: Run): readonly string[] {
    if (run !== undefined) this.#noteRule(run, now);
    const faults = [...found.keys()].filter((id) => !this.stored.has(id)).map((id) => `${id} came back`);
    for (const event of this.stored.values()) {
      const pattern = found.get(event.id);
      const fault = this.#findFault(event, pattern, now, run);
      if (fault !== undefined) faults.push(`${fault}: ${JSON.stringify(event)}`);
      if (pattern !== undefined) {
        event.pattern = pattern;
        continue;
      }
      this.stored.delete(event.id);
      this.removed.push(event);
    }
    return faults;
  }

  /** @param pattern What the store has for the event, or undefined if it lacks the event. */
  #findFault(
    event: ModelEvent,
    pattern: string | null | undefined,
    now: number,
    run?: Run,
  ): string | undefined {
    const mayGo =
      run !== undefined && Math.max(dueTime(run.confirmed, event), dueTime(run.own, event)) <= run.clock;
    if (pattern === undefined) return mayGo ? undefined : "removed";
    if (event.pattern === undefined)
      return this.#possiblePatterns(event, now).includes(pattern) ? undefined : `stored under ${pattern}`;
    if (pattern !== event.pattern) return `moved to ${pattern}`;
    return mayGo && run.isComplete ? "not removed" : undefined;
  }

  #noteRule({ confirmed, clock, isComplete }: Run, now: number): void {
    const sources = confirmed.short?.sources ?? [];
    for (const pattern of this.#appliesFrom.keys())
      if (!sources.includes(pattern) || clock > now) this.#appliesFrom.delete(pattern);
    // The current month can end early after its latest event, but a later month only once it has begun.
    const latest = Math.max(now + DAY_MS, this.#latestTime);
    const from = latest < endOfMonth(now) ? endOfDay(latest) : endOfMonth(latest);
    for (const pattern of sources) {
      this.#everConfirmed.add(pattern);
      if (isComplete && clock === now) this.#appliesFrom.getOrInsert(pattern, from);
    }
  }

  #possiblePatterns({ source, time }: ModelEvent, now: number): readonly (string | null)[] {
    for (const [pattern, from] of this.#appliesFrom)
      if (matches(pattern, source) && time >= from && time > now - DAY_MS) return [pattern];
    return [null, ...this.#everConfirmed.values().filter((pattern) => matches(pattern, source))];
  }

  /** The number of stored events for each type or source. */
  countsBy(field: "type" | "source"): Record<string, number> {
    const groups = Map.groupBy(this.stored.values(), (event) => event[field]);
    return Object.fromEntries(Array.from(groups, ([value, { length }]) => [value, length]));
  }

  /** The number of stored events of each source, with the sum of their amounts. */
  sums(): Record<string, [count: number, sum: number]> {
    const groups = Map.groupBy(this.stored.values(), ({ source }) => source);
    const sumOf = (events: readonly ModelEvent[]): number =>
      events.reduce((sum, { amount, isErased }) => sum + (isErased ? 0 : amount), 0);
    return Object.fromEntries(
      Array.from(groups, ([source, events]) => [source, [events.length, sumOf(events)]]),
    );
  }
}
