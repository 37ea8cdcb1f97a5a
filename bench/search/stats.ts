import { createWeirClient } from "../../sdk/node.ts";
import { describeRatio, describeSpread, printRow } from "../support/report.ts";
import { spreadOf } from "../support/statistics.ts";
import { type SearchServer } from "./server.ts";

// `weir.stats` in turns with an export of the same events that does nothing with them.

const ROUNDS = 5;
/** The least share of the export's rate. */
const TARGET = 0.8;
const CASES = [
  ["all events", ""],
  ["a filter on the payload, which adds a search for erased events", "data.currency:*"],
] as const;

/** Prints the rate of `weir.stats` as a share of the export's. */
export async function measureStats({ baseUrl, token }: SearchServer): Promise<void> {
  const weir = createWeirClient({ baseUrl, token });
  for (const [what, filter] of CASES) {
    const exportAll = async (): Promise<number> => {
      let count = 0;
      for await (const { events } of weir.search.exportEvents(
        { filter, allowPartial: true },
        { timeoutMs: 0 },
      ))
        count += events.length;
      return count;
    };
    const addUp = async (): Promise<number> =>
      (await weir.stats({ filter, sum: "data.amount", by: ["day", "type", "data.currency"] })).count;
    // This also warms both up.
    const [exported, counted] = [await exportAll(), await addUp()];
    if (exported !== counted)
      throw new Error(`${exported} events were exported, but ${counted} were counted.`);
    const [exports, sums]: [number[], number[]] = [[], []];
    for (let round = 0; round < ROUNDS; round += 1)
      for (const read of round % 2 === 0 ? [exportAll, addUp] : [addUp, exportAll]) {
        const began = performance.now();
        const rate = ((await read()) * 1_000) / (performance.now() - began);
        (read === addUp ? sums : exports).push(rate);
      }
    const ratio = spreadOf(sums.map((rate, round) => rate / exports[round]!));
    printRow({
      what: `a sum by day, type and currency of ${counted.toLocaleString("en")} events: ${what}`,
      measured: `${describeSpread(spreadOf(sums))} events/s`,
      baseline: `the export alone: ${describeSpread(spreadOf(exports))} events/s`,
      ratio: describeRatio(ratio),
      target: `at least ${TARGET * 100} %`,
      isMet: ratio.median >= TARGET,
    });
  }
}
