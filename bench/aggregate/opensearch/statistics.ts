import { setTimeout as sleep } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";

import { type StoredEvent } from "#core/event.ts";

import { queryOnce } from "../../../test/support/postgres/query.ts";
import { type Clients, createClients } from "../../../test/support/server/clients.ts";
import { CHUNK, createChunk, FACET_EXTENSIONS, TYPES, VOCABULARY } from "../../search/events.ts";
import { copyOf, openSearchStore } from "../../search/store.ts";
import { install, type Installation } from "../../support/installation.ts";
import { alternate, printRatio, timed } from "../../support/rounds.ts";
import { spreadOf } from "../../support/statistics.ts";
import { currentVersion } from "../../support/versions.ts";
import { openBroker } from "../../support/weir.ts";
import { aggregate, ALL } from "../questions.ts";
import { medianMs } from "../repeated.ts";
import { openKeptEvents, type Size } from "./kept-events.ts";
import { RATE, sendAtRate } from "./sending.ts";
import { printGroupBytes } from "./sizes.ts";

// Two installations have the same events, one in PostgreSQL and one in OpenSearch, and answer the same calls in turns.

type Request = Parameters<typeof aggregate>[1];
type Both<T> = Readonly<Record<"postgres" | "opensearch", T>>;

const SUM = ALL.request;
const STATISTICS: Readonly<Record<string, Request>> = {
  "a sum": SUM,
  percentiles: { percentileOf: "data.amount", groupBy: SUM.groupBy },
  "a distinct count": { distinct: "data.card.last4", groupBy: SUM.groupBy },
  "a sum through an array": { sum: "data.items[*].qty", groupBy: SUM.groupBy },
};
const WHILE_ARRIVING: Readonly<Record<string, Request>> = {
  ...STATISTICS,
  // This takes only as long as every call waits for the events before it to be stored.
  "a sum of no events": { ...SUM, filter: "time >= now AND time < now" },
};
/** About one event in 3,000 has it. */
const RARE_WORD = VOCABULARY[3_000]!;
/** About one event in 50 has it. */
const FREQUENT_WORD = VOCABULARY[60]!;
/** The servers besides the first, each of which answers one call. */
const NEW_SERVERS = 3;
/** Java compiles the hot paths of a search during these. */
const WARM_UP_CALLS = 30;
/** A tenant may make ten calls a second. */
const PAUSE_MS = 110;
const TURN_SECONDS = 8;
/** Node.js and Java compile the hot paths of storing during these. */
const WARM_UP_TURNS = 2;

/** Options for {@link compareStatistics}. */
export interface StatisticsOptions extends Size {
  readonly rounds: number;
  /** Writes the events to OpenSearch again. */
  readonly refill: boolean;
  readonly parts: readonly ("statistics" | "scan" | "arriving")[];
}

/** Times statistics on both stores, and throws if their answers differ. */
export async function compareStatistics(options: StatisticsOptions): Promise<void> {
  const { events, days, rounds, refill, parts } = options;
  const size = { events, days };
  await using stack = new AsyncDisposableStack();
  const stores = stack.use(await openKeptEvents(size, refill));
  const copy = stack.use(await copyOf(stack.use(await openSearchStore(events, days))));
  // Other benchmarks have kept the event log in this database.
  await queryOnce(copy.url, "delete from admin.event_log");
  const broker = stack.use(await openBroker());
  async function installOn(
    databaseUrl: string,
    own: Readonly<Record<string, string>>,
  ): Promise<Installation> {
    const settings = { ...own, WEIR_SEARCH_FACET_EXTENSIONS: FACET_EXTENSIONS.join() };
    const servers = 1 + (parts.includes("statistics") ? NEW_SERVERS : 1);
    return stack.use(await install(await currentVersion(), broker, settings, { databaseUrl, servers }));
  }
  const weirs = {
    postgres: await installOn(copy.url, {}),
    opensearch: await installOn(stores.databaseUrl, stores.settings),
  };
  await printGroupBytes(weirs.opensearch, "after storing in full batches");
  if (parts.includes("statistics")) await compareWhileIdle(weirs, rounds);
  if (parts.includes("scan")) await compareScan(weirs);
  if (parts.includes("arriving")) await compareWhileArriving(weirs, size, rounds);
}

async function compareWhileIdle(weirs: Both<Installation>, rounds: number): Promise<void> {
  const operators = await forBoth(weirs, async ({ clients }) => clients);
  for (const [what, request] of Object.entries(STATISTICS))
    await compareCalls(what, operators, request, rounds);
  await compareFirstCalls(weirs);
  const filters = {
    "a sum with a bound on receive_time, as the console asks": `receive_time <= "${new Date().toISOString()}"`,
    "a sum with a rare word": RARE_WORD,
  };
  for (const [what, filter] of Object.entries(filters)) {
    await forBoth(operators, ({ search }) =>
      timed(WARM_UP_CALLS, () => aggregate(search, { ...SUM, filter })),
    );
    await compareCalls(what, operators, { ...SUM, filter }, rounds);
  }
  await compareCalls("a tenant's sum", await forBoth(weirs, createTenant), SUM, rounds, () =>
    sleep(PAUSE_MS),
  );
}

async function forBoth<From, To>(both: Both<From>, work: (each: From) => Promise<To>): Promise<Both<To>> {
  return { postgres: await work(both.postgres), opensearch: await work(both.opensearch) };
}

function inTurns<From, To>(
  rounds: number,
  { postgres, opensearch }: Both<From>,
  measure: (each: From) => Promise<To>,
): Promise<Both<readonly To[]>> {
  return alternate(rounds, { postgres: () => measure(postgres), opensearch: () => measure(opensearch) });
}

function print(what: string, took: Both<readonly number[]>, notes: readonly string[] = []): void {
  const compared = { ours: took.opensearch, theirs: took.postgres, whose: "on PostgreSQL" };
  printRatio({ what: `on OpenSearch, ${what}`, unit: "ms", target: { atMost: 2 }, ...compared, notes });
}

async function compareCalls(
  what: string,
  clients: Both<Clients>,
  request: Request,
  rounds: number,
  pause?: () => Promise<void>,
): Promise<void> {
  const events = await checkAnswers(what, clients, request);
  const took = await inTurns(rounds, clients, ({ search }) => medianMs(search, request, pause));
  print(what, took, [describeAnswers(events)]);
}

function describeAnswers(events: bigint): string {
  return `equal answers, of ${events.toLocaleString("en")} events`;
}

/** Throws unless both stores give the same answer. Returns the number of its events. */
async function checkAnswers(what: string, clients: Both<Clients>, request: Request): Promise<bigint> {
  const { postgres, opensearch } = await forBoth(clients, async ({ search }) => {
    const { count, groups } = await aggregate(search, request);
    // Weir's own events, such as alerts, can differ. They have no currency.
    return { count, groups: groups.filter(({ key }) => key[0]!.kind.case === "stringValue") };
  });
  if (postgres.groups.length === 0) throw new Error(`No event matches ${what}.`);
  if (!isDeepStrictEqual(opensearch.groups, postgres.groups))
    throw new Error(`The stores disagree on ${what}.`);
  return opensearch.count;
}

async function compareFirstCalls(weirs: Both<Installation>): Promise<void> {
  const took = { postgres: [] as number[], opensearch: [] as number[] };
  for (let server = 1; server <= NEW_SERVERS; server++) {
    const first = await forBoth(weirs, (weir) => {
      const { search } = clientsOf(weir, server);
      return timed(1, () => aggregate(search, SUM));
    });
    took.postgres.push(first.postgres);
    took.opensearch.push(first.opensearch);
  }
  print("the first sum of a new server", took);
}

/** Only PostgreSQL's row groups have words. OpenSearch reads the document of each match, so one call is enough to time. */
async function compareScan(weirs: Both<Installation>): Promise<void> {
  const operators = await forBoth(weirs, async ({ clients }) => clients);
  const what = "a sum with a frequent word";
  const request = { ...SUM, filter: FREQUENT_WORD };
  const events = await checkAnswers(what, operators, request);
  const took = await forBoth(operators, async ({ search }) => [
    await timed(1, () => aggregate(search, request)),
  ]);
  print(what, took, [describeAnswers(events)]);
}

/** The tenant with the most events, who may read every type. */
async function createTenant({ clients, port }: Installation): Promise<Clients> {
  for (const type of TYPES) {
    const eventType = { name: `eventTypes/${type}`, public: true };
    await clients.eventTypes.updateEventType({ eventType, updateMask: { paths: ["public"] } });
  }
  const { secret } = await clients.tenants.createTenantToken({ parent: "tenants/t0" });
  return createClients(`http://127.0.0.1:${port}`, secret);
}

/**
 * In its turn, an installation gets events through ingest. Both get the same events. Another server answers the calls, because
 * a statistic gives way to its own server's ingest, whichever the store.
 */
async function compareWhileArriving(weirs: Both<Installation>, size: Size, rounds: number): Promise<void> {
  const contenders = await forBoth(weirs, async (weir) => ({ weir, arriving: eventsAfter(size) }));
  const turns = await inTurns(WARM_UP_TURNS - 1 + rounds, contenders, ({ weir, arriving }) => {
    const events = Array.from({ length: TURN_SECONDS * RATE }, () => arriving.next().value);
    return timeWhile(clientsOf(weir, 1), sendAtRate(weir, events));
  });
  for (const what of Object.keys(WHILE_ARRIVING)) {
    const took = await forBoth(turns, async (all) => all.slice(-rounds).map((turn) => turn.get(what)!));
    print(`${what} while ${RATE} events a second arrive`, took);
  }
  const readers = await forBoth(weirs, async (weir) => clientsOf(weir, 1));
  for (const [what, request] of Object.entries(STATISTICS)) await checkAnswers(what, readers, request);
}

function clientsOf({ ports, token }: Installation, server: number): Clients {
  return createClients(`http://127.0.0.1:${ports[server]}`, token);
}

/** Asks for one statistic after the other until the sending ends. Returns the median time of each. */
async function timeWhile({ search }: Clients, sending: Promise<void>): Promise<ReadonlyMap<string, number>> {
  const sent = new AbortController();
  const took = new Map<string, number[]>();
  async function ask(): Promise<void> {
    while (!sent.signal.aborted) {
      for (const [what, request] of Object.entries(WHILE_ARRIVING)) {
        await sleep(PAUSE_MS);
        const began = performance.now();
        await aggregate(search, request);
        // Only the first calls count after the sending has ended, so that each statistic has a time.
        if (!sent.signal.aborted || !took.has(what))
          took.getOrInsert(what, []).push(performance.now() - began);
      }
    }
  }
  await Promise.all([sending.finally(() => sent.abort()), ask()]);
  return new Map(took.entries().map(([what, times]) => [what, spreadOf(times).median]));
}

function* eventsAfter({ events, days }: Size): Generator<StoredEvent, never> {
  for (let chunk = Math.ceil(events / CHUNK); ; chunk += 1) yield* createChunk(chunk, events, days);
}
