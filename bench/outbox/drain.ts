import { LOG_SETTINGS, openEventLog } from "#event-log/open.ts";
import { openOutboxDatabase } from "#postgres/outbox/database.ts";
import { loadConfig } from "#runtime/config.ts";
import { createTelemetry } from "#runtime/telemetry.ts";

import { type Platform } from "../../test/faults/platform.ts";
import { silentLogger as log } from "../../test/support/logger.ts";
import { createRelay } from "../../workers/outbox/relay.ts";
import { describeRatio, printRow } from "../support/report.ts";
import { alternate, describeRates, ratiosOf } from "../support/rounds.ts";
import { addPublished, type Application, createApplication, holdBackVacuum, PAYLOAD } from "./application.ts";

// The relays run in this process and share one producer. They write to a topic that nothing consumes.

export interface DrainOptions {
  readonly rounds: number;
  readonly backlog: number;
  /** The published entries kept in the smaller outbox. The larger has ten times as many. */
  readonly kept: number;
  readonly deadRows: number;
}

interface Relays {
  readonly workers: number;
  readonly batchSize: number;
}

const SCALED_UP: Relays = { workers: 3, batchSize: 500 };
const KEYS = 5_000;
const RECORD_BACKLOG = `
select count(weir.record_event('order.placed', '/shop', $1, 'customers/' || n % ${KEYS}))
from generate_series(1, $2::int) as n`;

/** Measures how fast a backlog reaches Kafka: with more relays, with more entries kept, and beside a long transaction. */
export async function compareDrain(platform: Platform, options: DrainOptions): Promise<void> {
  const { rounds, backlog, kept, deadRows } = options;
  await using stack = new AsyncDisposableStack();
  const config = loadConfig([...LOG_SETTINGS, "producer", "limits", "outbox"], {
    WEIR_DATABASE_URL: "postgres://unused",
    WEIR_KAFKA_BROKERS: platform.brokers,
    WEIR_TOPIC_EVENTS: "bench.events",
  });
  const eventLog = stack.use(await openEventLog(config, log));
  await eventLog.ensureTopics(log);
  const { topics } = eventLog;
  const [{ name: topic, partitions }] = topics;
  const telemetry = createTelemetry(log);
  const producer = stack.use(eventLog.createProducer({ ...config.producer, topics, telemetry }));
  await producer.ready;

  const small = stack.use(await createApplication(platform, "small"));
  const large = stack.use(await createApplication(platform, "large"));
  await addPublished(small.pool, kept);
  await addPublished(large.pool, 10 * kept);
  await small.pool.query("checkpoint");

  async function relay({ url, pool }: Application, { workers, batchSize }: Relays): Promise<number> {
    await pool.query(RECORD_BACKLOG, [PAYLOAD, backlog]);
    await pool.query("analyze weir.outbox");
    await using db = openOutboxDatabase({
      id: "bench",
      url,
      applicationName: "weir bench",
      poolSize: 3 * workers,
      connectTimeoutMs: 30_000,
      timeoutMs: 60_000,
      log,
    });
    const drained = new AbortController();
    const signal = AbortSignal.any([drained.signal, AbortSignal.timeout(300_000)]);
    let [left, ended] = [backlog, 0];
    const count = (_name: string, labels: object, entries = 1): void => {
      if (!("outcome" in labels && labels.outcome === "published") || (left -= entries) > 0) return;
      ended ||= performance.now();
      drained.abort();
    };
    const shared = {
      ...config.outbox,
      batchSize,
      db,
      target: { producer, topic, partitions, limits: config.limits },
      listener: undefined,
      telemetry: { count, record() {} },
      log,
    };
    const began = performance.now();
    await Promise.all(
      Array.from({ length: workers }, (_, index) =>
        createRelay({ ...shared, workerId: `bench-${index}` }).run(signal),
      ),
    );
    if (left > 0) throw new Error(`The relay left ${left} entries after five minutes.`);
    // Every round starts with the same number of entries kept.
    await pool.query("delete from weir.published where kafka_topic = $1", [topic]);
    await pool.query("vacuum weir.outbox, weir.published");
    return (backlog * 1_000) / (ended - began);
  }

  const defaults = { workers: 1, batchSize: config.outbox.batchSize };
  const rates = await alternate(rounds, {
    defaults: () => relay(small, defaults),
    scaledUp: () => relay(small, SCALED_UP),
    large: () => relay(large, defaults),
  });
  const number = (value: number): string => Math.round(value).toLocaleString("en");

  const held = stack.use(await createApplication(platform, "held"));
  await addPublished(held.pool, kept);
  await using _transaction = await holdBackVacuum(held.url, deadRows);
  await held.pool.query("checkpoint");
  const beside = await alternate(rounds, {
    normal: () => relay(small, defaults),
    held: () => relay(held, defaults),
  });
  for (const [what, ours, baseline, share] of [
    [
      `with ${SCALED_UP.workers} relays and claims of ${SCALED_UP.batchSize} compared with one and claims of ${defaults.batchSize}`,
      rates.scaledUp,
      rates.defaults,
      100,
    ],
    [
      `with ${number(10 * kept)} published entries kept compared with ${number(kept)}`,
      rates.large,
      rates.defaults,
      80,
    ],
    [
      `beside an open transaction that keeps ${number(deadRows)} dead rows from vacuum`,
      beside.held,
      beside.normal,
      50,
    ],
  ] as const) {
    const ratio = ratiosOf(ours, baseline);
    printRow({
      what: `drain rate ${what}`,
      measured: describeRates(ours, "entries"),
      baseline: describeRates(baseline, "entries"),
      ratio: describeRatio(ratio),
      target: `≥ ${share} %`,
      isMet: ratio.median >= share / 100,
    });
  }
}
