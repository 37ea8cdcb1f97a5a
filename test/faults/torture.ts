import { randomBytes } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import pg from "pg";
import { createWeirAdminClient } from "../../sdk/admin.ts";
import { type CloudEvent, cloudEvent, createWeirClient, type WeirClient } from "../../sdk/index.ts";
import { createRandom } from "../server/fuzz/random.ts";
import { openLogOf } from "../support/event-log.ts";
import { createKiller, type KillOptions, runTogether } from "./kills.ts";
import { createLedger, type Ledger, nameOf, rowsOf, type Verdict } from "./ledger.ts";
import { startPlatform, type Part, type Platform, type PlatformOptions } from "./platform.ts";
import { createPoison, type PoisonVerdict } from "./poison.ts";
import { openTails, openWriter, type TailsVerdict } from "./tails.ts";

/** The options of a fault-injection run. */
export interface TortureOptions extends KillOptions<Part>, Pick<PlatformOptions, "eventLog"> {
  /** How many events are sent. */
  readonly events: number;
  /** How many poison records are written among them. */
  readonly poison: number;
  /** The maximum size of an event's data. At least 64. */
  readonly dataBytes: number;
  /** The number of concurrent single-event senders that retry by themselves, or "publisher" for the SDK's publisher. */
  readonly senders: number | "publisher";
  /** How many tails follow the events from the start. */
  readonly tails: number;
  /**
   * Whether another session keeps a write transaction open on the table throughout. PostgreSQL must not be killed then.
   */
  readonly openWriter: boolean;
}

/** The result of a run. */
export interface TortureResult extends Verdict {
  readonly killed: Partial<Record<Part, number>>;
  /** Calls that failed and were retried. Undefined for the publisher. */
  readonly retries: number | undefined;
  readonly sendingSeconds: number;
  readonly settlingSeconds: number;
  readonly poison: PoisonVerdict;
  readonly tails: TailsVerdict;
  readonly audit: Audit;
}

const AUDIT_COUNTS = [
  "stored",
  "duplicates",
  "deadLetters",
  "skipped",
  "unaccounted",
  "contradicted",
] as const;
/** The log audit's counts, summed over all partitions. */
export type Audit = Readonly<Record<(typeof AUDIT_COUNTS)[number], number>>;

/**
 * Sends events while parts of the platform are killed, and retries each until it is acknowledged. Then waits until the
 * workers have stored everything, and compares.
 */
export async function torture(options: TortureOptions): Promise<TortureResult> {
  await using platform = await startPlatform({ eventLog: options.eventLog });
  const ledger = createLedger(options.events);
  const weir = createWeirClient({ baseUrl: platform.baseUrl, token: platform.token, timeoutMs: 15_000 });
  const giveUp = Date.now() + 60_000 + options.kills * 30_000 + options.events * 5;
  const run: Run = { options, weir, ledger, giveUp, began: Date.now() };
  const random = createRandom(options.seed);
  const tails = await openTails(platform, { ...options, random: () => random.below(2 ** 32) / 2 ** 32 });

  await using _writer = options.openWriter ? await openWriter(platform.databaseUrl) : undefined;

  const started = Date.now();
  const poison = createPoison(options.poison, platform);
  const isDue = (index: number): boolean =>
    ledger.acknowledgedCount >= Math.floor((index / options.poison) * options.events);
  const sending = options.senders === "publisher" ? publishAll(run) : callAll(run, options.senders);
  const poisoning = poison.send(isDue, giveUp);
  const all = Promise.all([sending, poisoning]);
  const failed = new AbortController();
  const killing = createKiller(options, 0, failed.signal).run({
    killAndRestart: (part) => platform.killAndRestart(part),
    progress: () => ledger.acknowledgedCount / options.events,
  });
  const killed = await runTogether(killing, all, failed);
  const [retries] = await all;
  const sent = Date.now();
  options.say(`all are acknowledged after ${(sent - started) / 1000} s`);
  await untilStored(platform, giveUp);
  const stored = Date.now();
  options.say(`all are stored after ${(stored - sent) / 1000} s more`);
  const seen = await tails.end(giveUp + options.tails * options.events);
  options.say(`the tails have ended after ${(Date.now() - stored) / 1000} s more`);
  const verdict = await ledger.compare(rowsOf(platform.databaseUrl));
  return {
    ...verdict,
    tails: seen,
    killed,
    retries,
    sendingSeconds: (sent - started) / 1000,
    settlingSeconds: (stored - sent) / 1000,
    poison: await poison.compare(platform.databaseUrl),
    audit: await auditLog(platform),
  };
}

/** Audits the whole log. */
export async function auditLog({ baseUrl, token }: Platform): Promise<Audit> {
  const admin = createWeirAdminClient({ baseUrl, token, timeoutMs: 600_000 });
  const sum = { stored: 0, duplicates: 0, deadLetters: 0, skipped: 0, unaccounted: 0, contradicted: 0 };
  for await (const partition of admin.accounting.auditLog({}))
    for (const name of AUDIT_COUNTS) sum[name] += Number(partition[name]);
  return sum;
}

interface Run {
  readonly options: TortureOptions;
  readonly weir: WeirClient;
  readonly ledger: Ledger;
  /** In epoch milliseconds. */
  readonly giveUp: number;
  /** In epoch milliseconds. */
  readonly began: number;
}

const HOUR_MS = 3_600_000;

/** Creates an event and records it in the ledger. Its time is skewed by up to an hour. */
function createEvent({ options, ledger, began }: Run, index: number): CloudEvent {
  const data = randomBytes(64 + ((index * 7919) % Math.max(1, options.dataBytes - 63)));
  ledger.sent(index, data);
  const time = new Date(began + ((index * 7_919_000) % (2 * HOUR_MS)) - HOUR_MS);
  return cloudEvent({ ...nameOf(index), type: "weir.test.fault", time, data });
}

async function callAll(run: Run, senders: number): Promise<number> {
  const { options, weir, ledger, giveUp } = run;
  let next = 0;
  let retries = 0;
  const sender = async (): Promise<void> => {
    for (let index = next++; index < options.events; index = next++) {
      const event = createEvent(run, index);
      for (;;) {
        try {
          await weir.ingest.createEvent({ event });
          ledger.acknowledged(index);
          break;
        } catch (error) {
          if (Date.now() > giveUp) throw new Error(`event ${index} was never acknowledged`, { cause: error });
          retries++;
          await sleep(100);
        }
      }
    }
  };
  await Promise.all(Array.from({ length: senders }, sender));
  return retries;
}

async function publishAll(run: Run): Promise<undefined> {
  const { options, weir, ledger, giveUp } = run;
  const failed = new AbortController();
  await using publisher = weir.publisher({ timeoutMs: giveUp - Date.now(), signal: failed.signal });
  for (let index = 0; index < options.events; index++) {
    await publisher.ready();
    failed.signal.throwIfAborted();
    publisher.publish(createEvent(run, index)).then(
      () => ledger.acknowledged(index),
      (error: unknown) => failed.abort(new Error(`event ${index} was not acknowledged`, { cause: error })),
    );
  }
  await publisher.flush();
  failed.signal.throwIfAborted();
}

/** Waits until every partition's checkpoint has reached its log end offset. */
export async function untilStored({ databaseUrl, brokers }: Platform, giveUp: number): Promise<void> {
  await using eventLog = await openLogOf({ databaseUrl, brokers });
  const [{ name: topic }] = eventLog.topics;
  const client = new pg.Client({ connectionString: databaseUrl });
  await client.connect();
  try {
    for (;;) {
      // A broker that was just restarted may not respond yet.
      const log = await eventLog.admin.logRanges(topic).catch(() => undefined);
      const { rows } = await client.query<{ partition: number; next_offset: string | null }>(
        "select partition, next_offset from consumer.checkpoint where topic = $1",
        [topic],
      );
      const next = new Map(rows.map((row) => [row.partition, BigInt(row.next_offset ?? -1)]));
      const behind = [...(log ?? [])].filter(
        ([partition, { end }]) => end > 0n && next.get(partition) !== end,
      );
      if (log !== undefined && behind.length === 0) return;
      if (Date.now() > giveUp) {
        throw new Error(
          `the workers never stored partitions ${behind.map(([partition]) => partition).join(", ")} to the end`,
        );
      }
      await sleep(100);
    }
  } finally {
    await client.end();
  }
}
