import { BATCH_EVENTS, createBatches } from "../pipeline/load.ts";
import { measureStoring } from "../pipeline/measure.ts";
import { measureSearches, SEARCHES, warmUpSearches } from "../pipeline/searches.ts";
import { type Installation } from "../support/installation.ts";
import { describeSpread, printRow } from "../support/report.ts";
import { alternate, printRatio } from "../support/rounds.ts";
import { spreadOf } from "../support/statistics.ts";
import { installWith } from "./installation.ts";

const BATCHES_PER_ROUND = 100;
const SEARCHES_PER_ROUND = 30;
const MAX_EXTRA_MS = 2;
const WITHOUT = "without the short retention";

/** Compares an installation with a short retention to one without, in alternating rounds. */
export async function compareCosts(rounds: number): Promise<void> {
  await using short = await installWith("long and short");
  await using plain = await installWith("long");
  const storing = (weir: Installation): (() => Promise<number>) => {
    const take = createBatches((rounds + 1) * BATCHES_PER_ROUND);
    return async () => {
      const { cpu } = await measureStoring(weir, { warmUp: [], batches: take(BATCHES_PER_ROUND) });
      return Object.values(cpu).reduce((sum, each) => sum + each);
    };
  };
  printRatio({
    what: `the CPU time of Weir and PostgreSQL for each of ${BATCHES_PER_ROUND * BATCH_EVENTS} stored events`,
    unit: "µs",
    target: { atMost: 1.15 },
    ...(await alternate(rounds, { ours: storing(short), theirs: storing(plain) })),
    whose: WITHOUT,
  });

  for (const weir of [short, plain]) await warmUpSearches(weir);
  const searching = (weir: Installation) => () => measureSearches(weir, (done) => done < SEARCHES_PER_ROUND);
  const latencies = await alternate(rounds, { ours: searching(short), theirs: searching(plain) });
  for (const what of Object.keys(SEARCHES)) {
    const ours = latencies.ours.map((round) => round.get(what)!);
    const theirs = latencies.theirs.map((round) => round.get(what)!);
    const extra = spreadOf(ours.map((ms, round) => ms - theirs[round]!));
    printRow({
      what,
      measured: `${describeSpread(spreadOf(ours), 1)} ms`,
      baseline: `${describeSpread(spreadOf(theirs), 1)} ms ${WITHOUT}`,
      ratio: `${describeSpread(extra, 1)} ms more`,
      target: `≤ ${MAX_EXTRA_MS} ms more`,
      isMet: extra.median <= MAX_EXTRA_MS,
    });
  }
}
