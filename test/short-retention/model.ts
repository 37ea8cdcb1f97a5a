import { type RetentionRule } from "#core/retention/rule.ts";

import { DAY_MS } from "./fixture.ts";

// A plain model of the short retention. It knows no tables, and uses none of Weir's rules:
//
// - When an event is stored, it gets the long retention or that of one pattern, and keeps it.
// - It can only get a pattern that was once in force. It must get the pattern that has been in force for three days, unless
//   it is over a day late.
// - A run removes exactly the events whose pattern its rule covers, and whose UTC day ended `days` ago.
//   A run that is killed removes some of those.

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
  readonly rule: RetentionRule;
  readonly now: number;
  readonly isComplete: boolean;
}

const matches = (pattern: string, text: string): boolean =>
  pattern.endsWith("*") ? text.startsWith(pattern.slice(0, -1)) : text === pattern;

function hasExpired({ rule: { short }, now }: Run, { time }: ModelEvent): boolean {
  const endOfDay = (Math.floor(time / DAY_MS) + 1) * DAY_MS;
  return short !== undefined && endOfDay <= now - short.days * DAY_MS;
}

/** See the top of this file. */
export class Model {
  readonly stored: Map<string, ModelEvent> = new Map();
  readonly removed: ModelEvent[] = [];
  readonly #everInForce = new Set<string>();
  /** For each pattern in force, the time of the first complete run since which it has been. */
  readonly #inForceSince = new Map<string, number>();

  add(events: readonly ModelEvent[]): void {
    for (const event of events) this.stored.set(event.id, event);
  }

  /** Returns how the store's events break the rules after a run, or after publishing if there is no `run`. */
  observe(found: ReadonlyMap<string, string | null>, now: number, run?: Run): readonly string[] {
    if (run !== undefined) this.#noteRule(run);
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
    const isCovered =
      run?.rule.short?.sources.some((each) => matches(each, event.pattern ?? event.source)) === true;
    const mayGo = event.pattern !== null && isCovered && hasExpired(run, event);
    if (pattern === undefined) return mayGo ? undefined : "removed";
    if (event.pattern === undefined)
      return this.#possiblePatterns(event, now).includes(pattern) ? undefined : `stored under ${pattern}`;
    if (pattern !== event.pattern) return `moved to ${pattern}`;
    return mayGo && run.isComplete ? "not removed" : undefined;
  }

  #noteRule({ rule, now, isComplete }: Run): void {
    const sources = rule.short?.sources ?? [];
    for (const pattern of this.#inForceSince.keys())
      if (!sources.includes(pattern)) this.#inForceSince.delete(pattern);
    for (const pattern of sources) {
      this.#everInForce.add(pattern);
      if (isComplete) this.#inForceSince.getOrInsert(pattern, now);
    }
  }

  #possiblePatterns({ source, time }: ModelEvent, now: number): readonly (string | null)[] {
    for (const [pattern, since] of this.#inForceSince)
      if (matches(pattern, source) && time >= since + 3 * DAY_MS && time > now - DAY_MS) return [pattern];
    return [null, ...this.#everInForce.values().filter((pattern) => matches(pattern, source))];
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
