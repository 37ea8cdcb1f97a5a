import { availableParallelism, loadavg } from "node:os";

import { type Spread } from "./statistics.ts";

/** One measurement and its target. */
export interface Row {
  readonly what: string;
  /** Weir's result, with its unit. */
  readonly measured: string;
  /** The baseline's result in the same run, if there is a baseline. */
  readonly baseline?: string | undefined;
  /** The median ratio over the rounds, or the measurement itself if there is no baseline. */
  readonly ratio: string;
  readonly target: string;
  readonly isMet: boolean;
  /** Other observations, such as CPU time per event. */
  readonly notes?: readonly string[];
}

/** Formats the median, minimum and maximum: "12,300 (11,900–12,800)". */
export function describeSpread({ median, min, max }: Spread, decimals = 0): string {
  const numbers = new Intl.NumberFormat("en", { maximumFractionDigits: decimals });
  const format = (value: number): string => numbers.format(value);
  return `${format(median)} (${format(min)}–${format(max)})`;
}

/** "85.1 % (80.0–90.2)". */
export function describeRatio({ median, min, max }: Spread): string {
  const [middle, low, high] = [median, min, max].map((value) => (value * 100).toFixed(1));
  return `${middle} % (${low}–${high})`;
}

/** "server 70, workers 1,390". */
export function listRounded(parts: Readonly<Record<string, number>>): string {
  return Object.entries(parts)
    .map(([name, value]) => `${name} ${Math.round(value).toLocaleString("en")}`)
    .join(", ");
}

/** Prints one row of the results. */
export function printRow(row: Row): void {
  const lines = [
    `${row.isMet ? "met   " : "MISSED"}  ${row.what}`,
    `          Weir      ${row.measured}`,
    ...(row.baseline === undefined ? [] : [`          baseline  ${row.baseline}`]),
    `          ratio     ${row.ratio}, target ${row.target}`,
    ...(row.notes ?? []).map((note) => `          ${note}`),
    `          load      ${describeLoad()}`,
  ];
  process.stdout.write(`${lines.join("\n")}\n\n`);
}

/** Describes the machine's load, which affects the results. */
export function describeLoad(): string {
  const [minute = 0] = loadavg();
  return `${minute.toFixed(1)} in the last minute on ${availableParallelism()} processors`;
}
