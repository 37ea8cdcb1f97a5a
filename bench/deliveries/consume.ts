import { parseArgs } from "node:util";

import { DELAYS_MS, install } from "../support/installation.ts";
import { choose, positive } from "../support/options.ts";
import { describeRatio, listRounded, printRow } from "../support/report.ts";
import { describeRates, printRatio } from "../support/rounds.ts";
import { spreadOf } from "../support/statistics.ts";
import { compareVersions, type Comparison, type Version, VERSION_OPTIONS } from "../support/versions.ts";
import {
  createBacklogs,
  drain,
  type Drained,
  HANDLER_MS,
  WARM_UP_SECONDS,
  type Workload,
} from "./consumers.ts";
import { measureSharing, SHARING_CASES } from "./sharing.ts";
import { comparePullsBesideSnapshot } from "./snapshot-pulls.ts";

/** As fast as the release, allowing for the noise of a measurement. */
const AS_FAST = 0.95;
type Distance = keyof typeof DELAYS_MS;

interface Case extends Partial<Omit<Workload, "subscription" | "backlog">> {
  readonly what: string;
  /** The backlog lasts for the whole measurement up to this many events a second. */
  readonly maxRate: number;
  /** What its rate is compared with: the release, this many handlers that never rest, or itself without isolation. */
  readonly baseline: "release" | { readonly handlers: number } | "usual";
  /** The least ratio, at each distance at which it is run. */
  readonly targets: Readonly<Partial<Record<Distance, number>>>;
}

// Those that the release also runs come first, so that both servers are equally warm.
const CASES: Readonly<Record<string, Case>> = {
  concurrency: {
    what: "concurrency 10",
    options: { concurrency: 10 },
    maxRate: 2_000,
    baseline: "release",
    targets: { near: AS_FAST, far: AS_FAST },
  },
  processes: {
    what: "eight processes with concurrency 10",
    options: { concurrency: 10 },
    processes: 8,
    maxRate: 3_000,
    baseline: "release",
    targets: { near: AS_FAST, far: AS_FAST },
  },
  empty: {
    what: "the default with an empty handler",
    handlerMs: 0,
    maxRate: 8_000,
    baseline: "release",
    targets: { near: AS_FAST },
  },
  prefetch: {
    what: "concurrency 10 with prefetch",
    options: { concurrency: 10, prefetch: true },
    maxRate: 2_000,
    baseline: { handlers: 10 },
    targets: { near: 0.85, far: 0.75 },
  },
  ordered: {
    what: "one ordered key with prefetch",
    options: { prefetch: true },
    ordered: true,
    maxRate: 500,
    baseline: { handlers: 1 },
    targets: { near: 0.7, far: 0.6 },
  },
  isolated: {
    what: "the default behind 500 isolated deliveries",
    isolated: 500,
    maxRate: 5_000,
    baseline: "usual",
    targets: { near: 0.5 },
  },
};

/** An index that has never had an entry has one page. */
const GROUP_INDEX_PAGES =
  "select pg_relation_size(to_regclass('delivery.delivery_group_idx')) / current_setting('block_size')::int";

/** By the subscription's id, such as "ordered-far". */
type Results = Record<string, Drained>;

/** Drains pull subscriptions with `consume`. Each version uses its own server and its own SDK. */
export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      ...VERSION_OPTIONS,
      rounds: { type: "string", default: "2" },
      only: { type: "string" },
      distances: { type: "string" },
      seconds: { type: "string", default: "3" },
    },
  });
  const chosen = choose(values.only, [...Object.keys(CASES), ...SHARING_CASES, "snapshot"]);
  const names = chosen.filter((name) => name in CASES);
  const distances = choose(values.distances, ["near", "far"], "distances");
  const seconds = positive(values, "seconds");
  const rounds = positive(values, "rounds");
  for (const name of chosen.filter((each) => SHARING_CASES.includes(each)))
    for (const distance of distances)
      await measureSharing(name, { distance, databaseDelayMs: DELAYS_MS[distance], seconds, rounds });
  if (chosen.includes("snapshot")) await comparePullsBesideSnapshot(seconds);
  if (names.length === 0) return;
  const comparison = await compareVersions(values, describe, async (version, isRelease) => {
    const own = names.filter((name) => !isRelease || CASES[name]!.baseline === "release");
    const results: Results = {};
    for (const distance of distances) Object.assign(results, await measure(version, own, distance, seconds));
    return results;
  });
  if (comparison.current.length === 0) return;
  for (const name of names) for (const distance of distances) print(comparison, name, distance);
}

async function measure(
  version: Version,
  names: readonly string[],
  distance: Distance,
  seconds: number,
): Promise<Results> {
  const workloads = names.flatMap((name): Workload[] => {
    const { targets, baseline, maxRate, ...shape } = CASES[name]!;
    if (targets[distance] === undefined) return [];
    const [subscription, backlog] = [`${name}-${distance}`, maxRate * (WARM_UP_SECONDS + seconds)];
    const workload = { handlerMs: HANDLER_MS, options: {}, ...shape, subscription, backlog };
    if (baseline !== "usual") return [workload];
    return [{ ...workload, subscription: `usual-${distance}`, isolated: 0 }, workload];
  });
  if (workloads.length === 0) return {};
  await using weir = await install(version, undefined, {}, { databaseDelayMs: DELAYS_MS[distance] });
  await createBacklogs(weir, workloads);
  const results: Results = {};
  for (const workload of workloads)
    results[workload.subscription] = await drain(weir, version, workload, seconds);
  if ((await weir.count(GROUP_INDEX_PAGES)) > 1)
    throw new Error("Subscriptions without fair_by have added entries to delivery_group_idx.");
  return results;
}

function describe(results: Results): readonly string[] {
  return Object.entries(results).map(([id, { perSecond, isolatedPerSecond, micros }]) => {
    const isolated = isolatedPerSecond > 0 ? ` and ${isolatedPerSecond.toFixed(1)} isolated` : "";
    return `${id.padEnd(17)} ${perSecond.toFixed(0).padStart(5)} events/s${isolated}; µs of CPU per event: ${listRounded(micros)}`;
  });
}

function print(comparison: Comparison<Results>, name: string, distance: Distance): void {
  const { baseline, targets } = CASES[name]!;
  const atLeast = targets[distance];
  if (atLeast === undefined) return;
  const [what, id] = [`${CASES[name]!.what}, ${distance}`, `${name}-${distance}`];
  const ratesOf = (key: string): number[] => comparison.current.map((results) => results[key]!.perSecond);
  if (baseline === "release") {
    comparison.print(what, "events/s", { atLeast }, (results) => results[id]!.perSecond);
  } else if (baseline === "usual") {
    const [ours, theirs] = [ratesOf(id), ratesOf(`usual-${distance}`)];
    printRatio({ what, unit: "events/s", target: { atLeast }, ours, theirs, whose: "without them" });
  } else {
    const busy = spreadOf(comparison.current.map((results) => results[id]!.busyHandlers / baseline.handlers));
    printRow({
      what,
      measured: describeRates(ratesOf(id), "events"),
      ratio: `busy ${describeRatio(busy)} of the time`,
      target: `≥ ${Math.round(atLeast * 100)} %`,
      isMet: busy.median >= atLeast,
    });
  }
}
