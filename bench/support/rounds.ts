import { describeRatio, describeSpread, printRow } from "./report.ts";
import { type Spread, spreadOf } from "./statistics.ts";

/**
 * Measures each contender once per round, after one round that only warms up. Each round starts with the next
 * contender, so that none always follows the same one.
 */
export async function alternate<Name extends string, Result>(
  rounds: number,
  contenders: Readonly<Record<Name, () => Promise<Result>>>,
): Promise<Record<Name, Result[]>> {
  const names = Object.keys(contenders) as Name[];
  const results = Object.fromEntries(names.map((name) => [name, [] as Result[]])) as Record<Name, Result[]>;
  for (let round = 0; round <= rounds; round++) {
    for (let turn = 0; turn < names.length; turn++) {
      const name = names[(round + turn) % names.length]!;
      const result = await contenders[name]();
      if (round > 0) results[name].push(result);
    }
  }
  return results;
}

/** The ratios of two contenders, round by round. */
export function ratiosOf(ours: readonly number[], theirs: readonly number[]): Spread {
  return spreadOf(ours.map((value, round) => value / theirs[round]!));
}

/** A bound on a ratio. */
export type Target = { readonly atLeast: number } | { readonly atMost: number };

/** Two contenders' values, round by round. */
export interface Compared {
  readonly what: string;
  readonly unit: string;
  readonly target: Target;
  readonly ours: readonly number[];
  readonly theirs: readonly number[];
  /** Follows their value, such as "on PostgreSQL". */
  readonly whose: string;
  /** Other observations, such as CPU time per event. */
  readonly notes?: readonly string[];
}

/** Prints both contenders' values, and whether the median of their ratios meets the target. */
export function printRatio({ what, unit, target, ours, theirs, whose, notes = [] }: Compared): void {
  const ratio = ratiosOf(ours, theirs);
  const [sign, bound, isMet] =
    "atLeast" in target
      ? ["≥", target.atLeast, ratio.median >= target.atLeast]
      : ["≤", target.atMost, ratio.median <= target.atMost];
  printRow({
    what,
    measured: `${describeSpread(spreadOf(ours), 1)} ${unit}`,
    baseline: `${describeSpread(spreadOf(theirs), 1)} ${unit} ${whose}`,
    ratio: describeRatio(ratio),
    target: `${sign} ${Math.round(bound * 100)} %`,
    isMet,
    notes,
  });
}

/** "12,300 (11,900–12,800) events/s". */
export function describeRates(rates: readonly number[], unit: string): string {
  return `${describeSpread(spreadOf(rates))} ${unit}/s`;
}

/** The milliseconds that so many calls take, one after another. */
export async function timed(calls: number, call: () => Promise<unknown>): Promise<number> {
  const startedAt = performance.now();
  for (let made = 0; made < calls; made++) await call();
  return performance.now() - startedAt;
}
