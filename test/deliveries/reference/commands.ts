import * as fc from "fast-check";

// Times are in hours. Time passes in whole hours and every limit lies between two, so neither the jitter of a retry nor
// the real duration of a run decides anything. Only a rate needs milliseconds, so a run with limits stops the clock.

/** The settings of the subscription. */
export interface Settings {
  readonly kind: "push" | "pull" | "coalescing pull";
  readonly ordered: boolean;
  readonly maxAge: number | undefined;
  readonly delays: readonly number[];
  readonly maxAttempts?: number | undefined;
  readonly delay?: number;
  /** The keys of the events that are stored before it is created with a start time. */
  readonly history?: readonly number[];
  readonly sharing?: Sharing;
}

/** The limits and turns of a pull subscription. */
export interface Sharing {
  readonly maxPerSecond?: number;
  readonly maxInFlight?: number;
  readonly fairBy?: "ext.tenant" | "subject";
  readonly maxInFlightPerGroup?: number;
}

/** How long a pull lease lasts. */
export const LEASE = 1.5;

/** An event's key is its subject. These keys are also the partitions of the log. */
export const KEYS = [0, 1] as const;
export const partitionOf = (key: number): number => key % KEYS.length;

export interface Event {
  readonly id: string;
  readonly key: number;
  readonly type: "good" | "bad";
  readonly tenant?: string | undefined;
  /** How long it waited in an outbox before it was accepted. */
  readonly waited: number;
  /** Its `time`, in milliseconds after the run began. Default: 0. */
  readonly date?: number;
}

/** A cancellation or recovery, of all events or those of one type. */
export interface Job {
  readonly mode: "CANCEL" | "UNDO_CANCEL" | "FAILED" | "ALL" | "MISSING" | "CATCH_UP";
  readonly type: Event["type"] | undefined;
  /** Limits an undo to what was cancelled between these times of the clock. */
  readonly cancelled?: { readonly since: number; readonly until: number };
}

export type Outcome = "SUCCEEDED" | "RETRYABLE" | "REJECTED";

/** What only a pull can vary. */
export interface PullOptions {
  readonly maxRunLength?: number;
  readonly prefetchCount?: number;
  /** Which of two servers it calls. */
  readonly server?: 0 | 1;
  /** It first asks whether it would get anything, which must use up neither the rate nor a turn. */
  readonly asksFirst?: boolean;
  /** How many of the leases it acknowledges. */
  readonly acks?: number;
  /** Isolated deliveries let the others go first. */
  readonly isOthersTurn?: boolean;
  /** Until its next pull, the client waits for storing to hand it deliveries. */
  readonly keepsWaiting?: boolean;
}

/** `nth` counts round the events, deliveries or attempts that exist by then. A command with nothing to act on is skipped. */
export type Command =
  | ({ readonly do: "publish"; readonly count: number; readonly store: boolean } & Omit<Event, "id">)
  | { readonly do: "store"; readonly key: number; readonly count: number }
  | ({ readonly do: "begin attempts"; readonly limit: number } & PullOptions)
  | { readonly do: "end attempt"; readonly nth: number; readonly outcome: Outcome }
  | ({ readonly do: "start job"; readonly steps: number } & Job)
  | { readonly do: "take steps"; readonly count: number }
  | { readonly do: "postpone" | "back off"; readonly nth: number; readonly hours: number }
  | { readonly do: "wait" | "set delay"; readonly hours: number }
  | { readonly do: "wait briefly"; readonly ms: number }
  | { readonly do: "set sharing"; readonly sharing: Sharing }
  | { readonly do: "repeat" | "retry" | "erase" | "release" | "abandon wait"; readonly nth: number }
  | { readonly do: "stop job" | "pause" | "resume" | "expire" | "restart" | "count" };

const of = fc.constantFrom;
const plain = { noNullPrototype: true };
const nth = fc.nat(7);
const key = of(...KEYS);
/** Now and then, a backlog takes a cancellation more than one step. */
const count = fc.oneof(
  { withCrossShrink: true },
  { weight: 100, arbitrary: of(1, 2, 3) },
  { weight: 1, arbitrary: of(260) },
);

function command<const Name extends Command["do"], Fields>(
  weight: number,
  name: Name,
  fields: { [Field in keyof Fields]: fc.Arbitrary<Fields[Field]> },
): fc.WeightedArbitrary<{ do: Name } & Fields> {
  return { weight, arbitrary: fc.record<Fields>(fields).map((values) => ({ do: name, ...values })) };
}

/** Every combination of ordering, maximum age, retry schedule, delay and start time. */
export function anySettings(kind: Settings["kind"]): fc.Arbitrary<Settings> {
  const [maxAge, delays] = [of(undefined, undefined, 1.9, 4.9), of<readonly number[]>([2.5], [0.5, 2.5], [])];
  const delay = kind === "coalescing pull" ? of(0) : of(0, 0, 0.95, 1.95);
  const history = of<readonly number[]>([], [], [0, 1, 0, 0]);
  const maxAttempts = of(undefined, undefined, 1, 2, 4);
  return fc
    .record({ kind: of(kind), ordered: fc.boolean(), maxAge, delays, maxAttempts, delay, history }, plain)
    .filter((settings) => settings.delays.length > 0 || settings.maxAttempts === undefined);
}

const anyCommand = fc.oneof(
  command(6, "publish", {
    count,
    key,
    type: of("good", "bad"),
    waited: of(0, 0, 0, 1, 2),
    date: of(1, 1, 0, 2),
    store: of(true, true, false),
  }),
  command(2, "store", { key, count: of(Infinity, 1) }),
  command(9, "begin attempts", {
    limit: of(500, 1, 4),
    maxRunLength: of(1, 3, 500),
    acks: of(0, 0, 1, 3),
    isOthersTurn: fc.boolean(),
    keepsWaiting: of(false, true, true),
  }),
  command(8, "end attempt", { nth, outcome: of("SUCCEEDED", "RETRYABLE", "RETRYABLE", "REJECTED") }),
  command(6, "start job", {
    mode: of("CANCEL", "CANCEL", "UNDO_CANCEL", "UNDO_CANCEL", "FAILED", "ALL", "MISSING"),
    type: of(undefined, "bad"),
    steps: of(0, Infinity),
  }),
  command(5, "take steps", { count: of(Infinity, 1) }),
  command(3, "wait", { hours: of(1, 2, 3) }),
  command(1, "repeat", { nth }),
  command(2, "retry", { nth }),
  command(2, "release", { nth }),
  command(1, "abandon wait", { nth }),
  command(3, "postpone", { nth, hours: of(0.95, 2.95) }),
  command(2, "back off", { nth, hours: of(0.95) }),
  command(1, "set delay", { hours: of(0, 0, 2.95) }),
  command(2, "count", {}),
  command(1, "erase", { nth }),
  command(1, "stop job", {}),
  command(1, "pause", {}),
  command(2, "resume", {}),
  command(1, "expire", {}),
  command(1, "restart", {}),
);

export const anyCommands: fc.Arbitrary<readonly Command[]> = fc.array(anyCommand, {
  maxLength: 100,
  size: "max",
});

const anySharing: fc.Arbitrary<Sharing> = fc
  .tuple(
    of(0, 0, 0, 0, 1, 25, 100),
    of(0, 0, 0, 1, 3, 6),
    of(undefined, "ext.tenant", "ext.tenant", "ext.tenant", "subject"),
    of(0, 0, 0, 1, 2),
  )
  .map(([maxPerSecond, maxInFlight, fairBy, maxInFlightPerGroup]) => ({
    ...(maxPerSecond > 0 && { maxPerSecond }),
    ...(maxInFlight > 0 && { maxInFlight }),
    ...(fairBy && { fairBy, ...(maxInFlightPerGroup > 0 && { maxInFlightPerGroup }) }),
  }));

export const anySharingSettings: fc.Arbitrary<Settings> = fc
  .tuple(anySettings("pull"), anySharing)
  .map(([settings, sharing]) => ({ ...settings, sharing }));

/** Every command, among enough events and small pulls that groups compete. A key has events of several tenants. */
export const anySharingCommands: fc.Arbitrary<readonly Command[]> = fc.array(
  fc.oneof(
    { weight: 20, arbitrary: anyCommand },
    command(9, "publish", {
      count: of(1, 2, 4, 12),
      key,
      type: of("good", "bad"),
      tenant: of(undefined, "a", "b", "c", "d"),
      waited: of(0),
      date: of(1, 1, 0, 2),
      store: of(true),
    }),
    command(14, "begin attempts", {
      limit: of(1, 1, 2, 3, 7),
      prefetchCount: of(0, 0, 3),
      maxRunLength: of(1, 1, 3),
      acks: of(0, 1, 3, Infinity),
      isOthersTurn: fc.boolean(),
      server: of(0, 1),
      asksFirst: of(false, false, true),
    }),
    command(3, "wait briefly", { ms: of(10, 50, 1_000) }),
    command(1, "wait", { hours: of(2) }),
    command(2, "set sharing", { sharing: anySharing }),
  ),
  { maxLength: 120, size: "max" },
);
