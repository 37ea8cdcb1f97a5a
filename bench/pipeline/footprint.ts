import { setTimeout as sleep } from "node:timers/promises";

import { queryOnce } from "../../test/support/postgres/query.ts";
import { type Receiver } from "../deliveries/receiver.ts";
import { type Payloads } from "../persist/events.ts";
import { install, type Installation } from "../support/installation.ts";
import { listRounded } from "../support/report.ts";
import { type Version } from "../support/versions.ts";
import { type BenchBroker } from "../support/weir.ts";
import { type Cpu, startCpuClock, startSteadyLoad, totalOf } from "./steady.ts";

const EVENT_BYTES = 570;
const RATE = 500;
/** The events come ten times as fast as in a small installation, so autovacuum looks for work ten times as often. */
const AUTOVACUUM = { autovacuum_naptime: "6s" };
/** Sent first, to make the room that is used again and again, such as that for pending search terms. */
const WARM_UP_EVENTS = 3_000;

type Counts = Readonly<Record<string, number>>;

const ACTIVITY = `select json_build_object(
  'statements', (select sum(calls) from pg_stat_statements where query not like '%pg_stat_statements%'),
  'fsyncs', (select sum(fsyncs) from pg_stat_io),
  'transactionIds', pg_snapshot_xmax(pg_current_snapshot())::text::bigint)`;

/** The bytes of each table and index. Partitions count towards their parent, and TOAST towards its table. */
const SIZES = `select json_object_agg(name, bytes) from (
  select coalesce(pg_partition_root(oid), oid)::regclass::text as name, sum(pg_table_size(oid)) as bytes from pg_class
  where relkind in ('r', 'i') and relnamespace::regnamespace::text !~ '^(pg_|information_schema)' group by 1
) as sizes`;

/** What an installation does in a minute without events. */
export interface Idle {
  /** Those that clients send, including BEGIN and COMMIT. */
  readonly statements: number;
  readonly fsyncs: number;
  readonly transactionIds: number;
  readonly cpu: Cpu;
}

/**
 * Delivers a few events, lets the installation settle for `seconds`, and then watches it for as long. PostgreSQL
 * reports fsyncs up to ten seconds late, so a shorter time counts those of the events too.
 */
export async function measureIdle(
  version: Version,
  broker: BenchBroker | undefined,
  receiver: Receiver,
  seconds: number,
): Promise<Idle> {
  const postgresSettings = { ...version.postgresSettings, shared_preload_libraries: "pg_stat_statements" };
  await using weir = await install({ ...version, postgresSettings }, broker);
  await weir.query("create extension pg_stat_statements");
  await using load = await startSteadyLoad(weir, receiver);
  await load.send(50, 100);
  // Otherwise autovacuum's first round in a new cluster can fall into the count, with an fsync for each table.
  for (const name of ["template1", "postgres", "weir"])
    await queryOnce(new URL(name, weir.databaseUrl).href, "vacuum analyze");
  await sleep(seconds * 1_000);
  const [activity, readCpu] = [await startCounting(weir, ACTIVITY), startCpuClock(weir)];
  await sleep(seconds * 1_000);
  const cpu = readCpu();
  const { statements, fsyncs, transactionIds } = await activity(seconds / 60);
  return { statements: statements!, fsyncs: fsyncs!, transactionIds: transactionIds!, cpu };
}

/** The lines of a report. */
export function describeIdle({ cpu, transactionIds, ...counts }: Idle): string[] {
  return [
    `a minute: ${listRounded({ ...counts, "transaction ids": transactionIds })}; CPU ms/s: ${listRounded(cpu)}`,
  ];
}

/** The bytes per event, by table and index. Whatever belongs to neither the log nor the deliveries counts as the store. */
export type Disk = Readonly<Record<"log" | "store" | "delivery", Counts>>;

/** Sends single events that each have one delivery, and measures how much the tables and indexes grow. */
export async function measureDisk(
  version: Version,
  broker: BenchBroker | undefined,
  receiver: Receiver,
  events: number,
  payloads: Payloads = EVENT_BYTES,
): Promise<Disk> {
  const postgresSettings = { ...version.postgresSettings, ...AUTOVACUUM };
  await using weir = await install({ ...version, postgresSettings }, broker);
  await using load = await startSteadyLoad(weir, receiver, payloads);
  await load.send(RATE, WARM_UP_EVENTS);
  const growth = await startCounting(weir, SIZES);
  await load.send(RATE, events);
  const disk: Record<keyof Disk, Record<string, number>> = { log: {}, store: {}, delivery: {} };
  for (const [name, bytes] of Object.entries(await growth(events)))
    disk[name.startsWith("event_log.") ? "log" : name.startsWith("delivery.") ? "delivery" : "store"][name] =
      bytes;
  return disk;
}

/** The lines of a report. They leave out the tables and indexes that have hardly grown. */
export function describeDisk(disk: Disk): string[] {
  return Object.entries(disk).map(([part, sizes]) => {
    const grown = Object.entries(sizes).filter(([, bytes]) => bytes >= 2);
    const largestFirst = Object.fromEntries(grown.toSorted(([, a], [, b]) => b - a));
    return `${part}, ${Math.round(totalOf(sizes))} bytes: ${listRounded(largestFirst)}`;
  });
}

/** Returns a function that tells how much each of a query's counts has risen since this call, divided by `per`. */
async function startCounting(weir: Installation, sql: string): Promise<(per: number) => Promise<Counts>> {
  const before = (await weir.query(sql)) as Counts;
  return async (per) => {
    const now = Object.entries((await weir.query(sql)) as Counts);
    return Object.fromEntries(now.map(([name, count]) => [name, (count - (before[name] ?? 0)) / per]));
  };
}
