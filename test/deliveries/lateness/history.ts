import * as fc from "fast-check";

// What can happen to a subscription. Times are in minutes.

/** The settings of the subscription. */
export interface Settings {
  readonly kind: "pull" | "push";
  readonly ordered: boolean;
  readonly lateAfter?: number | undefined;
  readonly delay?: number;
  /** It begins with a catch-up of this many events. */
  readonly pastEvents?: number;
}

/** What the handler does with an event until it is fixed. A webhook cannot hang, postpone or back off, and fails instead. */
export type Behaviour = "succeeds" | "fails" | "hangs" | "postpones once" | "backs off" | "rejects";

/** The consumer name of each process. Two of them share one. */
export const CONSUMER_NAMES = ["mailer", "mailer", "billing"] as const;

export type Step =
  | { readonly do: "publish"; readonly key: number; readonly events: readonly Behaviour[] }
  /** The process starts if it is not running, and handles one pull. A webhook gets all that is due. */
  | { readonly do: "work"; readonly process: number; readonly limit: number }
  /** For a webhook, the process is Weir's worker. */
  | { readonly do: "kill" | "stop"; readonly process: number }
  /** Somebody pulls one delivery by hand. */
  | { readonly do: "peek"; readonly andThen: "release" | "acknowledge" | "leave" }
  | { readonly do: "wait"; readonly minutes: number }
  | { readonly do: "fix" | "pause" | "resume" | "recover" | "cancel" | "undo" };

export const publish = (key: number, ...events: Behaviour[]): Step => ({ do: "publish", key, events });
export const work = (limit = 100, process = 0): Step => ({ do: "work", process, limit });
export const wait = (minutes: number): Step => ({ do: "wait", minutes });

const of = fc.constantFrom;
const anyProcess = fc.nat(CONSUMER_NAMES.length - 1);
const anyBehaviour = fc.oneof(
  { withCrossShrink: true },
  { weight: 10, arbitrary: of("succeeds") },
  { weight: 9, arbitrary: of("fails", "hangs", "postpones once", "backs off") },
  // A rejection is a problem for a day, which would hide a missing finding.
  { weight: 1, arbitrary: of("rejects") },
);
const anyPublish = fc
  .tuple(of(0, 0, 1), fc.array(anyBehaviour, { minLength: 1, maxLength: 4 }))
  .map(([key, events]) => publish(key, ...events));
const anyWork = fc.tuple(of(100, 1, 1, 2), anyProcess).map(([limit, process]) => work(limit, process));
const anyWait = of(1, 4, 8, 14, 15, 40).map(wait);

function sequence(weight: number, ...steps: fc.Arbitrary<Step>[]): fc.WeightedArbitrary<Step[]> {
  return { weight, arbitrary: fc.tuple(...steps) };
}

export function anySettings(kind: Settings["kind"], ordered: boolean): fc.Arbitrary<Settings> {
  return fc
    .record({
      lateAfter: of(undefined, undefined, 5, 40),
      delay: of(0, 0, 0, 10),
      pastEvents: of(0, 0, 0, 4),
    })
    .map((settings) => ({ kind, ordered, ...settings }));
}

/** Steps that matter only in combination are also generated together, so that short histories reach them. */
export const anyHistory: fc.Arbitrary<readonly Step[]> = fc
  .array(
    fc.oneof(
      sequence(3, anyPublish),
      sequence(2, anyWork),
      sequence(3, anyWait),
      sequence(6, anyPublish, anyWork),
      sequence(4, anyWait, anyWork),
      // Other events succeed, so that the subscription looks healthy.
      sequence(5, anyWait, of(publish(1, "succeeds")), of(work())),
      sequence(
        2,
        fc.tuple(of("kill", "stop"), anyProcess).map(([how, process]) => ({ do: how, process })),
      ),
      sequence(
        2,
        of("release", "acknowledge", "leave").map((andThen) => ({ do: "peek", andThen })),
      ),
      sequence(
        4,
        of("fix", "pause", "resume", "recover", "cancel", "undo").map((name) => ({ do: name })),
      ),
      sequence(2, of({ do: "pause" }), anyWait, of({ do: "resume" })),
      sequence(1, of({ do: "cancel" }), anyWait, of({ do: "undo" })),
    ),
    { maxLength: 20, size: "max" },
  )
  .map((sequences) => sequences.flat());
