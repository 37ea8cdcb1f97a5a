import { parseArgs } from "node:util";

import { checkOutReleased } from "../../test/support/programs/released.ts";
import { choose, positive } from "../support/options.ts";
import { alternate } from "../support/rounds.ts";
import { currentVersion, VERSION_OPTIONS, versionAt } from "../support/versions.ts";
import { type Case, printRounds, type Round, startContender } from "./short-rounds.ts";

const CASES: Readonly<Record<string, Case>> = {
  single: { what: "consume with the inbox and pg", options: {}, events: 600, work: "inbox" },
  batch: { what: "consumeBatch with the inbox and pg", options: {}, events: 1_200, work: "batch inbox" },
  python: { what: "Python's inbox with psycopg", options: {}, events: 200, work: "inbox", isPython: true },
};
const HAND_WRITTEN: Case = {
  what: "a hand-written transaction",
  options: {},
  events: 800,
  work: "own transaction",
};

/** Drains backlogs through the inbox, with a handler that inserts a row for each event. */
export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      against: VERSION_OPTIONS.against,
      rounds: { type: "string", default: "10" },
      only: { type: "string" },
    },
  });
  const [names, rounds] = [choose(values.only, Object.keys(CASES)), positive(values, "rounds")];
  const cases = Object.fromEntries(names.map((name) => [name, CASES[name]!]));
  const ownCases = { ...cases, ...("single" in cases && { own: HAND_WRITTEN }) };
  const options = { outboxDatabase: "postgres" };
  using release = await checkOutReleased(values.against);
  await using current = await startContender(await currentVersion(), ownCases, rounds, options);
  await using released = await startContender(await versionAt(release.root), cases, rounds, options);
  const contenders: Record<string, () => Promise<Round>> = {};
  for (const name of Object.keys(ownCases)) {
    contenders[name] = () => current.measure(name);
    if (name in cases) contenders[`released ${name}`] = () => released.measure(name);
  }
  const results = await alternate(rounds, contenders);

  function compare(name: string, baseline: string, whose: string, atLeast: number): void {
    const [ours, theirs] = [results[name], results[baseline]];
    if (ours && theirs) printRounds({ what: CASES[name]!.what, whose, target: { atLeast } }, ours, theirs);
  }
  for (const name of names) compare(name, `released ${name}`, `at ${values.against}`, 0.95);
  compare("single", "own", `with ${HAND_WRITTEN.what}`, 0.5);
  compare("batch", "single", "with consume", 2);
}
