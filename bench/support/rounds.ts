import { describeSpread } from "./report.ts";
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

/** "12,300 (11,900–12,800) events/s". */
export function describeRates(rates: readonly number[], unit: string): string {
  return `${describeSpread(spreadOf(rates))} ${unit}/s`;
}
