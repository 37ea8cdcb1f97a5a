import { join } from "node:path";

import { queryOnce } from "../../test/support/postgres/query.ts";
import { startClient } from "../support/child-task.ts";
import { cpuSince, install, type InstallOptions } from "../support/installation.ts";
import { startPythonTask } from "../support/python.ts";
import { listRounded } from "../support/report.ts";
import { type Compared, printRatio } from "../support/rounds.ts";
import { spreadOf } from "../support/statistics.ts";
import { type Version } from "../support/versions.ts";
import { addressOf, createBacklogs } from "./consumers.ts";
import type { Turn, TurnResult } from "./handlers-task.ts";

// Measures consumers in rounds so short that the machine's speed hardly changes between them.

/** A consumer that is measured. It has a subscription of its own, which is named after the case. */
export interface Case extends Omit<Turn, "subscription"> {
  readonly what: string;
  /** Whether its deliveries are ordered. They all have the same key. */
  readonly ordered?: boolean;
  readonly isPython?: boolean;
}

/** One round of a case. */
export interface Round {
  readonly perSecond: number;
  /** The CPU time of each process for one event. */
  readonly micros: Readonly<Record<string, number>>;
}

/** A version with a backlog for each case. Disposing of it stops it. */
export interface Contender extends AsyncDisposable {
  measure(name: string): Promise<Round>;
}

/** A consumer that stops finishes what it has prefetched, at most. */
const MAX_PREFETCHED = 500;
const APPLICATION_TABLES = `
  create table invoice (id bigint generated always as identity primary key, event_id text);
  create table seen (source text, id text, primary key (source, id))`;

/** Starts a version, with enough events for `rounds` and a round that warms up. The application shares `outboxDatabase`. */
export async function startContender(
  version: Version,
  cases: Readonly<Record<string, Case>>,
  rounds: number,
  installOptions: InstallOptions,
): Promise<Contender> {
  await using stack = new AsyncDisposableStack();
  const weir = stack.use(await install(version, undefined, {}, installOptions));
  const workloads = Object.entries(cases).map(([subscription, { events, options, ordered = false }]) => {
    const backlog = Math.ceil((rounds + 1) * (1.25 * events + (options.concurrency ?? MAX_PREFETCHED)));
    return { subscription, backlog, handlerMs: 0, options, ordered };
  });
  await createBacklogs(weir, workloads);
  if (weir.outboxUrl) await queryOnce(weir.outboxUrl, APPLICATION_TABLES);
  const options = { root: version.root, ...addressOf(weir), databaseUrl: weir.outboxUrl };
  const node = stack.use(await startClient("deliveries/handlers-task.ts", options));
  const needsPython = Object.values(cases).some(({ isPython }) => isPython);
  const script = join(import.meta.dirname, "handlers-task.py");
  const python = needsPython ? stack.use(await startPythonTask(script, options)) : undefined;
  const owned = stack.move();
  return {
    async measure(subscription) {
      const [turn, before] = [{ ...cases[subscription]!, subscription }, weir.cpuSeconds()];
      const { perSecond, handled, cpuSeconds } = (await (turn.isPython ? python! : node).ask(
        turn,
      )) as TurnResult;
      const cpu = Object.entries({ client: cpuSeconds, ...cpuSince(weir, before) });
      return {
        perSecond,
        micros: Object.fromEntries(cpu.map(([name, used]) => [name, (used * 1e6) / handled])),
      };
    },
    [Symbol.asyncDispose]: () => owned.disposeAsync(),
  };
}

/** Prints the median of the rounds' ratios, and both sides' median CPU times. */
export function printRounds(
  labels: Pick<Compared, "what" | "target" | "whose">,
  ours: readonly Round[],
  theirs: readonly Round[],
): void {
  const ratesOf = (rounds: readonly Round[]): number[] => rounds.map(({ perSecond }) => perSecond);
  const notes = [
    `CPU µs    ${describeCpu(ours)} per event`,
    `          ${describeCpu(theirs)} ${labels.whose}`,
  ];
  printRatio({ ...labels, unit: "events/s", ours: ratesOf(ours), theirs: ratesOf(theirs), notes });
}

function describeCpu(rounds: readonly Round[]): string {
  const medianOf = (name: string): number => spreadOf(rounds.map(({ micros }) => micros[name]!)).median;
  return listRounded(
    Object.fromEntries(Object.keys(rounds[0]!.micros).map((name) => [name, medianOf(name)])),
  );
}
