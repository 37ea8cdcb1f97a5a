import { setTimeout as sleep } from "node:timers/promises";

import { discardGroups, readGroupProgress } from "#event-store/index.ts";
import { type Cluster } from "#event-store/opensearch/cluster.ts";
import { createDatabase } from "#postgres/db/pool.ts";
import { transaction } from "#postgres/db/tx.ts";

import { silentLogger } from "../../../test/support/logger.ts";
import { createTestCluster } from "../../../test/support/opensearch.ts";
import { checkOutReleased } from "../../../test/support/programs/released.ts";
import { createEvents } from "../../persist/events.ts";
import { BATCH_EVENTS, createBatches } from "../../pipeline/load.ts";
import { poll, postBatches, STORED } from "../../pipeline/measure.ts";
import { type Cpu, totalOf } from "../../pipeline/steady.ts";
import { cpuSince, install, type Installation } from "../../support/installation.ts";
import { hasMerged, startNode, withNode } from "../../support/opensearch.ts";
import { listRounded } from "../../support/report.ts";
import { alternate, printRatio } from "../../support/rounds.ts";
import { spreadOf } from "../../support/statistics.ts";
import { currentVersion, type Version, versionAt } from "../../support/versions.ts";
import { openBroker } from "../../support/weir.ts";
import { RATE, sendAtRate } from "./sending.ts";
import { printGroupBytes } from "./sizes.ts";

// This checkout and another commit store the same events in turns. They share one node, so that its code is equally warm for both.

const TURN_BATCHES = 64;
const TURN_SECONDS = 6;
/** A worker looks for groups to join every two seconds. */
const JOINED_AFTER_MS = 2_300;
const POLL_MS = 250;
const HAS_REPLACED_GROUPS =
  "select count(*) from pg_attribute where attrelid = 'events.row_group'::regclass and attname = 'replaced_at'";

interface Contender {
  readonly weir: Installation;
  readonly cluster: Cluster;
}

/** Compares the CPU time of storing on OpenSearch with that of another commit, and then times a rebuild of the row groups. */
export async function compareStoring(against: string, rounds: number): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const broker = stack.use(await openBroker());
  const node = stack.use(await startNode());
  async function installOnNode(version: Version): Promise<Contender> {
    const cluster = stack.use(await createTestCluster({ urls: [node.url] }));
    return { cluster, weir: withNode(stack.use(await install(version, broker, cluster.env)), node) };
  }
  const current = await installOnNode(await currentVersion());
  const other = await installOnNode(await versionAt(stack.use(await checkOutReleased(against)).root));

  async function compare(what: string, events: number, createSender: () => Sender): Promise<void> {
    const turnOf = (contender: Contender): (() => Promise<Cpu>) => {
      const send = createSender();
      return () => measureTurn(contender, events, send);
    };
    const { ours, theirs } = await alternate(rounds, { ours: turnOf(current), theirs: turnOf(other) });
    printRatio({
      what: `the CPU time of Weir, PostgreSQL and OpenSearch to store an event, ${what}`,
      unit: "µs",
      target: { atMost: 1.15 },
      ours: ours.map(totalOf),
      theirs: theirs.map(totalOf),
      whose: `at ${against}`,
      notes: [`this checkout: ${describeMedians(ours)}`, `${against}: ${describeMedians(theirs)}`],
    });
  }

  await compare("at full speed", TURN_BATCHES * BATCH_EVENTS, () => {
    const take = createBatches((1 + rounds) * TURN_BATCHES);
    return (weir) => postBatches(weir, take(TURN_BATCHES));
  });
  const turnEvents = TURN_SECONDS * RATE;
  await compare(`at ${RATE} events a second`, turnEvents, () => {
    let turn = 0;
    const first = (1 + rounds) * TURN_BATCHES * BATCH_EVENTS;
    return (weir) => sendAtRate(weir, createEvents(first + turn++ * turnEvents, turnEvents));
  });
  await printGroupBytes(current.weir, "after storing at both rates");
  await measureRebuild(current.weir);
}

type Sender = (weir: Installation) => Promise<void>;

/** The CPU microseconds for each event, until the events are searchable and all work that follows from them is done. */
async function measureTurn({ weir, cluster }: Contender, events: number, send: Sender): Promise<Cpu> {
  const stored = (await weir.count(STORED)) + events;
  const hasReplacedGroups = (await weir.count(HAS_REPLACED_GROUPS)) > 0;
  const before = weir.cpuSeconds();
  await send(weir);
  await poll(async () => (await weir.count(STORED)) >= stored, POLL_MS);
  await cluster.request({ method: "POST", path: "/_refresh" });
  await sleep(JOINED_AFTER_MS);
  await poll(() => hasMerged(cluster), POLL_MS);
  // A worker and autovacuum would do this minutes later, outside the turn.
  if (hasReplacedGroups) {
    await weir.query("delete from events.row_group where replaced_at is not null");
    await weir.query("vacuum events.row_group");
  }
  return microsForEach(events, weir, before);
}

/** Leaves out Kafka, which the store does not affect. */
function microsForEach(events: number, weir: Installation, before: Cpu): Cpu {
  const used = Object.entries(cpuSince(weir, before)).filter(([name]) => name !== "kafka");
  return Object.fromEntries(used.map(([name, seconds]) => [name, (seconds * 1e6) / events]));
}

function describeMedians(turns: readonly Cpu[]): string {
  const medianOf = (name: string): number => spreadOf(turns.map((turn) => turn[name]!)).median;
  return listRounded(Object.fromEntries(Object.keys(turns[0]!).map((name) => [name, medianOf(name)])));
}

/** Has the worker build all groups from the documents, as after an upgrade or a restore. */
async function measureRebuild(weir: Installation): Promise<void> {
  await using db = createDatabase({
    url: weir.databaseUrl,
    poolSize: 1,
    applicationName: "weir bench",
    statementTimeoutMs: 60_000,
    connectTimeoutMs: 60_000,
    logger: silentLogger,
  });
  await transaction(db, discardGroups);
  await poll(async () => (await readGroupProgress(db.pool)).hasStarted, POLL_MS);
  const before = weir.cpuSeconds();
  const began = performance.now();
  await poll(async () => (await readGroupProgress(db.pool)).staleBefore === undefined, POLL_MS);
  const tookMs = performance.now() - began;
  const { events, groupedEvents } = await readGroupProgress(db.pool);
  if (groupedEvents !== events)
    throw new Error(`The rebuilt groups have ${groupedEvents} of ${events} events.`);
  const rate = listRounded({ events, "µs for each": (tookMs * 1_000) / events });
  const cpu = listRounded(microsForEach(events, weir, before));
  process.stdout.write(`A rebuild of the row groups: ${rate}; CPU µs for each: ${cpu}\n`);
}
