import { setTimeout as sleep } from "node:timers/promises";

import { WEIR_PRINCIPAL } from "#core/own-events.ts";
import { type EventLogKind } from "#runtime/settings/event-log/kind.ts";

import { createRandom } from "../support/random.ts";
import { type Audit, auditLog, untilStored } from "./audit.ts";
import { CONNECTION_FAULTS, isConnectionFault } from "./connections.ts";
import {
  compareDeliveries,
  DELIVER_SETTINGS,
  type DeliverResult,
  hasUnfinished,
  subscribe,
  watchDeliveries,
} from "./deliver.ts";
import { createKiller, type KillOptions, runTogether } from "../support/kills.ts";
import { createLedger, rowsOf, type Verdict } from "../support/ledger.ts";
import { type Part, type Platform, type PlatformOptions, startPlatform } from "./platform.ts";
import { createPoison, type PoisonVerdict } from "./poison.ts";
import { startPullReceiver } from "./pull-receiver.ts";
import { queryOnce } from "../support/postgres/query.ts";
import { createSenders, dataOf, PAID_EVERY, type Senders } from "./senders.ts";
import { openTails, openWriter, type TailsVerdict } from "./tails.ts";
import { startCheckingReceiver } from "./webhook-receiver.ts";

const SERVERS: readonly Part[] = ["server", "second server"];
/** Workers are killed less often, because each kill stops their partitions for a session of 10 seconds. */
const SHARED: readonly Part[] = [
  ...SERVERS,
  "worker",
  "PostgreSQL",
  ...SERVERS,
  "second worker",
  ...CONNECTION_FAULTS,
];
const times = (count: number, part: Part): readonly Part[] => Array.from({ length: count }, () => part);

/** The faults of a long run on each event log. One that is listed several times is that much more frequent. */
export const CLUSTER_FAULTS: Readonly<Record<EventLogKind, readonly Part[]>> = {
  kafka: [...times(3, "broker"), ...times(4, "frozen broker"), ...SHARED],
  postgres: ["primary", ...times(4, "stalled standby"), ...SHARED],
};

/** The options of a run on a cluster. */
export interface ClusterOptions
  extends KillOptions<Part>, Pick<PlatformOptions, "eventLog" | "postgresSettings" | "serve"> {
  /** How many events are sent. */
  readonly events: number;
  /** The events topic's partition count. Default 12, like Weir's. */
  readonly partitions?: number;
  /** How many poison records are written among them. */
  readonly poison: number;
  /** How many tails follow the events from the start. */
  readonly tails: number;
  /** Whether another session keeps a write transaction open on the table throughout. PostgreSQL must not be killed then. */
  readonly openWriter?: boolean;
}

/** The result of a run on a cluster. */
export interface ClusterResult extends Verdict, DeliverResult, Pick<Senders, "answers"> {
  /** Whether the ledger, the receivers, the tails, the dead letters and the audit all agree. */
  readonly isWell: boolean;
  readonly poison: PoisonVerdict;
  readonly tails: TailsVerdict;
  /** The number of records in the log. */
  readonly records: number;
  /** Weir's own events. On a busy machine, requests time out, circuits open and problems last. */
  readonly notices: number;
  readonly audit: Audit;
}

const SETTINGS = {
  ...DELIVER_SETTINGS,
  // With two workers on a busy machine, a shorter lease would keep changing hands.
  WEIR_DELIVERY_LEASE: "5s",
  WEIR_TOPIC_DELIVERY_RESULTS: "off",
};
const PARTITIONS = 12;
/** Frequent checkpoints keep the recovery after a kill short. */
const POSTGRES_SETTINGS = { shared_buffers: "512MB", checkpoint_timeout: "30s" };
/** The faults wait while delivery is this many of their shares behind, or the later ones would find only ingest at work. */
const MAX_LAG = 8;

/**
 * Sends events to a replicated platform while its parts fail, one at a time. Two pull subscriptions share all of them, and an ordered,
 * flaky webhook gets a share. Then compares everything with the ledger of the answers. Keeps the processes' logs unless all is well.
 */
export async function tortureCluster(options: ClusterOptions): Promise<ClusterResult> {
  await using platform = await startPlatform({
    eventLog: options.eventLog,
    replicated: true,
    serve: options.serve === true,
    proxied: options.parts.some(isConnectionFault),
    env: { ...SETTINGS, WEIR_TOPIC_EVENTS_PARTITIONS: String(options.partitions ?? PARTITIONS) },
    postgresSettings: { ...POSTGRES_SETTINGS, ...options.postgresSettings },
  });
  options.say("the platform is running");
  const failed = new AbortController();
  let result: ClusterResult | undefined;
  try {
    return (result = await run(platform, options, failed));
  } finally {
    failed.abort();
    if (result?.isWell !== true) options.say(`the logs are in ${platform.saveLogs()}`);
  }
}

async function run(
  platform: Platform,
  options: ClusterOptions,
  failed: AbortController,
): Promise<ClusterResult> {
  const { events, kills, say } = options;
  const { signal } = failed;
  const ledger = createLedger(events);
  const senders = createSenders(platform, options);
  const poison = createPoison(options.poison, options.partitions ?? PARTITIONS, platform);
  const all = await startPullReceiver(platform, events, senders, failed);
  await using ordered = await startCheckingReceiver(
    {
      events,
      matches: (index) => index % PAID_EVERY === 0,
      payload: dataOf,
      keyOf: (index) => senders.keyOf(index),
    },
    createRandom(options.seed),
  );
  ordered.secret = await subscribe(
    platform,
    "ordered",
    { filter: 'type = "order.paid"', ordered: true },
    ordered.url,
  );
  const tailed = await openTails(platform, options, failed);
  await using _writer = options.openWriter === true ? await openWriter(platform.databaseUrl) : undefined;

  const describe = (): string =>
    `${ledger.acknowledgedCount} acknowledged, ${tailed().complete} tailed, ${all.counts.accepted} pulled, ${ordered.counts.accepted} posted`;
  const delivered = (): number =>
    Math.min(...[all, ordered].map(({ counts }) => counts.accepted / counts.expected));
  using _watching = watchDeliveries(platform, describe, failed);
  const killer = createKiller({ ...options, say: (line) => say(`${line}; ${describe()}`) }, 0, signal);
  const isPoisonDue = (index: number): boolean => ledger.acknowledgedCount / events >= index / options.poison;
  const killed = await runTogether(
    killer.run({
      killAndRestart: (part) => platform.killAndRestart(part),
      progress: () => Math.min(senders.progress(), delivered() + MAX_LAG / kills),
    }),
    Promise.all([senders.send(ledger, killer, signal), poison.send(isPoisonDue, signal)]),
    failed,
  );
  say("all events are acknowledged");
  await untilStored(platform);
  say("all events are stored");
  const verdict = await ledger.compare(rowsOf(platform.databaseUrl));
  const isBusy = async (): Promise<boolean> =>
    tailed().complete < verdict.rows || (await hasUnfinished(platform));
  // A stall ends this wait too, and the result then shows what is missing.
  while (!signal.aborted && (await isBusy())) await sleep(200);
  if (signal.aborted) say(String(signal.reason));

  const deliveries = await compareDeliveries(
    platform,
    new Map([
      ["all", all],
      ["ordered", ordered],
    ]),
  );
  const found = {
    ...verdict,
    poison: await poison.compare(platform.databaseUrl),
    tails: tailed(),
    ...(await auditAtRest(platform)),
  };
  const isWell = deliveries.isWell && addsUp(found, options);
  return { ...deliveries, isWell, killed, answers: senders.answers, ...found };
}

/** Repeats the audit if Weir has published an event of its own meanwhile. */
async function auditAtRest(
  platform: Platform,
): Promise<Pick<ClusterResult, "records" | "notices" | "audit">> {
  const records = await untilStored(platform);
  const audit = await auditLog(platform);
  const own = await queryOnce(
    platform.databaseUrl,
    `select from events.event where principal = '${WEIR_PRINCIPAL}'`,
  );
  return (await untilStored(platform)) === records
    ? { records, notices: own.length, audit }
    : auditAtRest(platform);
}

function addsUp(
  found: Omit<ClusterResult, keyof DeliverResult | "answers">,
  options: ClusterOptions,
): boolean {
  const { poison, tails, audit } = found;
  const problems = [
    [
      found.lost,
      found.doubled,
      found.altered,
      found.invented,
      found.misplaced,
      found.refused,
      found.storedLate,
    ],
    [poison.lost, poison.unlettered, poison.invented],
  ].flat(2);
  return (
    problems.length === 0 &&
    [found.acknowledged, found.rows, tails.complete, audit.stored - found.notices].every(
      (count) => count === options.events,
    ) &&
    poison.acknowledged === options.poison &&
    audit.deadLetters === poison.rows &&
    audit.stored + audit.duplicates + audit.deadLetters === found.records &&
    audit.skipped + audit.unaccounted + audit.contradicted === 0 &&
    tails.twice + tails.outOfOrder + tails.invented === 0
  );
}
