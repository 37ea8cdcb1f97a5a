import { totalOf } from "../pipeline/steady.ts";
import { cpuSince, type Installation } from "../support/installation.ts";
import { machineCpuSeconds } from "../support/process-usage.ts";
import { type RoundTrips } from "../support/round-trips.ts";
import { percentile, spreadOf } from "../support/statistics.ts";
import type { LoadResult } from "./services-task.ts";

/** What one version did in one turn. */
export interface Turn {
  readonly seconds: number;
  /** Of each event, in milliseconds. */
  readonly latencies: readonly number[];
  /** In seconds. `other` is the rest of the machine, including the proxy and any Kafka. */
  readonly cpu: Readonly<Record<"weir" | "postgres" | "client" | "other", number>>;
  /** How many of the events were handed over. */
  readonly handovers: number;
  readonly roundTrips: RoundTrips;
}

const HANDOVERS = "select count(wait_id) from delivery.delivery";

/** Measures an installation while `work` runs. */
export async function takeTurn(weir: Installation, work: () => Promise<LoadResult>): Promise<Turn> {
  const lastId = await weir.count("select max(id) from delivery.delivery");
  await weir.takeRoundTrips();
  const [before, machineBefore, began] = [weir.cpuSeconds(), machineCpuSeconds(), performance.now()];
  const { latencies, cpuSeconds: client } = await work();
  const { server = 0, workers = 0, postgres = 0 } = cpuSince(weir, before);
  const other = machineCpuSeconds() - machineBefore - server - workers - postgres - client;
  return {
    seconds: (performance.now() - began) / 1_000,
    latencies,
    cpu: { weir: server + workers, postgres, client, other },
    roundTrips: await weir.takeRoundTrips(),
    handovers: await weir.count(`${HANDOVERS} where id > ${lastId}`),
  };
}

/** Prints a table of the medians of each version's turns, with the ratio of the first to the second. */
export function printTurns(title: string, versions: ReadonlyMap<string, readonly Turn[]>): void {
  const columns = [...versions.values()].map(mediansOf);
  const [ours, theirs] = [columns[0]!, columns[1]];
  printLine(title, [...versions.keys(), ...(theirs ? ["ratio"] : [])]);
  for (const [what, value] of Object.entries(ours)) {
    const cells = [...columns.map((figures) => figures[what]!), ...(theirs ? [value / theirs[what]!] : [])];
    printLine(
      `  ${what}`,
      cells.map((cell) => (Number.isFinite(cell) ? cell.toFixed(2) : "-")),
    );
  }
  process.stdout.write("\n");
}

/** Lists a version's round trips by their statements, the most frequent first. */
export function printRoundTrips(version: string, turns: readonly Turn[]): void {
  const { unit, divisor } = unitOf(turns);
  const counts = new Map<string, number>();
  for (const [statements, count] of turns.flatMap(({ roundTrips }) => Object.entries(roundTrips)))
    counts.set(statements, (counts.get(statements) ?? 0) + count);
  const lines = [...counts]
    .toSorted(([, a], [, b]) => b - a)
    .map(([statements, count]) => `${(count / divisor).toFixed(2).padStart(8)}  ${statements}\n`);
  process.stdout.write(`  round trips ${unit}, ${version}\n${lines.join("")}\n`);
}

function printLine(label: string, cells: readonly string[]): void {
  process.stdout.write(`${label.padEnd(40)}${cells.map((cell) => ` ${cell.padStart(9)}`).join("")}\n`);
}

function mediansOf(turns: readonly Turn[]): Record<string, number> {
  const all = turns.map(figuresOf);
  return Object.fromEntries(
    Object.keys(all[0]!).map((what) => [what, spreadOf(all.map((figures) => figures[what]!)).median]),
  );
}

function figuresOf(turn: Turn): Record<string, number> {
  const { latencies, handovers, cpu, roundTrips, seconds } = turn;
  const { unit, divisor } = unitOf([turn]);
  return {
    ...(latencies.length > 0 && {
      "p50, ms": percentile(latencies, 0.5),
      "p99, ms": percentile(latencies, 0.99),
      "handed over, %": (100 * handovers) / divisor,
      [`client's CPU, ms ${unit}`]: (cpu.client * 1_000) / divisor,
    }),
    [`Weir's CPU, ms ${unit}`]: (cpu.weir * 1_000) / divisor,
    [`PostgreSQL's CPU, ms ${unit}`]: (cpu.postgres * 1_000) / divisor,
    [`round trips ${unit}`]: totalOf(roundTrips) / divisor || NaN,
    "cores used by other processes": cpu.other / seconds,
  };
}

function unitOf(turns: readonly Turn[]): { readonly unit: string; readonly divisor: number } {
  const events = sum(turns, ({ latencies }) => latencies.length);
  if (events > 0) return { unit: "an event", divisor: events };
  return { unit: "a minute", divisor: sum(turns, ({ seconds }) => seconds) / 60 };
}

function sum(turns: readonly Turn[], valueOf: (turn: Turn) => number): number {
  return turns.reduce((total, turn) => total + valueOf(turn), 0);
}
