import { parseFilter } from "#core/filter/parse.ts";
import { type StoredEvent } from "#core/event.ts";
import { type Cursor, type EventSearch, type FacetField, type OrderedQuery } from "#core/store/search.ts";
import { ALL_EVENTS } from "#core/tenants/visibility.ts";

import { createRandom } from "../support/random.ts";
import {
  CHUNK,
  createChunk,
  DAYS,
  END,
  NEEDLE_EVERY,
  needleWord,
  SOURCES,
  TENANTS,
  TYPES,
  VOCABULARY,
  WAIVER_EVERY,
} from "./events.ts";

/** One kind of query and its latency target. */
export interface Scenario {
  readonly what: string;
  /** The p95 target in milliseconds. Undefined if the latency is only reported. */
  readonly target: number | undefined;
  /** The maximum number of queries. */
  readonly maxQueries?: number;
  /** Generates a filter with random values. */
  readonly filterAt: (inputs: RandomInputs) => string;
  /** Picks the tenant whose token is used. Default: the operator's. */
  readonly tenantAt?: (inputs: RandomInputs) => string;
  /**
   * "page": the first 50 events; "later page": the 1,000th page; "summaries": facets, histogram and total concurrently;
   * "all": the first page and the summaries.
   */
  readonly kind: "page" | "later page" | "summaries" | "all";
}

/** A query and the cursor to start from. */
export interface PreparedQuery {
  readonly text: string;
  readonly query: OrderedQuery;
  readonly after: Cursor | undefined;
}

/** The queries of each scenario. */
export type Prepared = ReadonlyMap<Scenario, readonly PreparedQuery[]>;

/** Random inputs for generating filters. */
export interface RandomInputs {
  readonly random: (below: number) => number;
  readonly pick: <T>(from: readonly T[]) => T;
  /** A random stored event. */
  readonly event: () => StoredEvent;
  /** A random index into a list, where the n-th has a weight of 1/n. */
  readonly rank: (length: number) => number;
  /** How many events are stored. */
  readonly rows: number;
}

/** Creates random inputs that are the same for the same row count and seed. */
export function createRandomInputs(rows: number, seed: number): RandomInputs {
  const random = createRandom(seed);
  // Generating a chunk is slow, so use only a few from across the whole period.
  const chunks = Array.from({ length: 4 }, () => createChunk(random(Math.ceil(rows / CHUNK)), rows));
  const pick = <T>(from: readonly T[]): T => from[random(from.length)]!;
  return {
    random,
    pick,
    event: () => pick(pick(chunks)),
    rank: (length) => Math.floor((length + 1) ** (random(1_000_000) / 1_000_000)) - 1,
    rows,
  };
}

const quote = (text: string): string => JSON.stringify(text);
const payloadOf = ({ event }: StoredEvent): Record<string, unknown> =>
  JSON.parse(Buffer.from(event.data!.bytes).toString()) as Record<string, unknown>;

const wordsOfNote = (event: StoredEvent): readonly string[] =>
  (payloadOf(event) as { readonly note: string }).note.split(" ");

/** A random time range of one hour to one week within the events' period. */
function timeRange({ random }: RandomInputs): string {
  const hours = 1 + random(7 * 24);
  const from = END - random((DAYS - 7) * 24) * 3_600_000 - hours * 3_600_000;
  return `time >= ${quote(new Date(from).toISOString())} time < ${quote(new Date(from + hours * 3_600_000).toISOString())}`;
}

const INDEXED: readonly ((inputs: RandomInputs) => string)[] = [
  ({ rank }) => `type = ${quote(TYPES[rank(TYPES.length)]!)}`,
  ({ rank }) => `source = ${quote(SOURCES[rank(SOURCES.length)]!)}`,
  ({ event }) => `subject = ${quote(event().event.subject!)}`,
  ({ event }) => `id = ${quote(event().event.id)}`,
  ({ pick }) => `severity >= ${pick(["WARN", "ERROR", "FATAL"])}`,
  ({ rank }) => `type = ${quote(TYPES[rank(TYPES.length)]!)} ext.tenant = "t${rank(TENANTS)}"`,
  (inputs) => `source = ${quote(SOURCES[inputs.rank(SOURCES.length)]!)} ${timeRange(inputs)}`,
];

/** Filters that match at least a thousand pages, even with only a million events. */
const FREQUENT: readonly string[] = [
  `type = ${quote(TYPES[0]!)}`,
  `source = ${quote(SOURCES[0]!)}`,
  `severity >= WARN`,
  `ext.tenant = "t0"`,
];

const EQUAL: readonly ((inputs: RandomInputs) => string)[] = [
  (inputs) => {
    for (;;) {
      const { orderId } = payloadOf(inputs.event());
      if (typeof orderId === "string") return `data.orderId = ${quote(orderId)}`;
    }
  },
  ({ pick }) => `data.status = ${quote(pick(["open", "paid", "failed"]))}`,
  ({ rank }) => `data.customer.id = "c-${rank(200_000)}"`,
  ({ rank }) => `data.items[*].sku = "SKU-${rank(20_000)}"`,
  ({ random }) => `data.risk.score = ${random(1_000)}`,
  ({ rank }) => `ext.tenant = "t${rank(TENANTS)}"`,
  ({ pick }) => `tags:${pick(["eu", "web", "audit", "review", "quarantine"])}`,
];

const amount = ({ random }: RandomInputs): string => (10 ** (1 + (3 * random(1_000)) / 1_000)).toFixed(2);

/** The scenarios, one per row of the results. */
export const SCENARIOS: readonly Scenario[] = [
  {
    what: "a page with an indexed condition, the first",
    target: 5,
    kind: "page",
    filterAt: (inputs) => inputs.pick(INDEXED)(inputs),
  },
  {
    what: "a page with an indexed condition, the first, with a small tenant's token",
    target: 5,
    kind: "page",
    filterAt: (inputs) => inputs.pick([() => "", ...INDEXED])(inputs),
    tenantAt: ({ random }) => `t${TENANTS - 1 - random(TENANTS / 4)}`,
  },
  {
    what: "a page with an indexed condition, the 1,000th",
    target: 5,
    kind: "later page",
    filterAt: ({ pick }) => pick(FREQUENT),
  },
  {
    what: "type or source glob + time range",
    target: 10,
    kind: "page",
    filterAt(inputs) {
      const { pick, rank } = inputs;
      const [subject, verb] = TYPES[rank(TYPES.length)]!.split(".").slice(2);
      const city = SOURCES[rank(SOURCES.length)]!.split("/")[2];
      const glob = pick([
        `type = "com.acme.${subject}.*"`,
        `type = "com.acme.*.${verb}"`,
        `source = "/acme/${city}/*"`,
      ]);
      return `${glob} ${timeRange(inputs)}`;
    },
  },
  {
    what: "data.path = value, ext.name = value, tag",
    target: 10,
    kind: "page",
    filterAt: (inputs) => inputs.pick(EQUAL)(inputs),
  },
  {
    what: "data.amount > number in the last day",
    target: 20,
    kind: "page",
    filterAt: (inputs) => `data.amount > ${amount(inputs)} time >= now-1d`,
  },
  {
    what: "data.path > number in the last day, any path",
    target: 200,
    kind: "page",
    filterAt: ({ pick, random }) =>
      pick([
        `data.weight > ${19_990 + random(20)} time >= now-1d`,
        `data.weight > ${random(20_000)} time >= now-1d`,
        `data.risk.score >= ${900 + random(100)} time >= now-1d`,
        `data.items[*].qty > ${random(10)} time >= now-1d`,
      ]),
  },
  {
    what: "full text, two words, newest 50",
    target: 20,
    kind: "page",
    filterAt: ({ pick, rank, event }) => {
      const word = (): string => VOCABULARY[rank(VOCABULARY.length)]!;
      const [first, , third] = wordsOfNote(event());
      return pick([`${word()} ${word()}`, `${first} ${third}`]);
    },
  },
  {
    what: "a phrase of two words, newest 50",
    target: undefined,
    kind: "page",
    filterAt: ({ event }) => quote(wordsOfNote(event()).slice(0, 2).join(" ")),
  },
  {
    what: "facets + histogram + total of a day's filter",
    target: 50,
    kind: "summaries",
    filterAt: ({ pick, rank }) =>
      `${pick([
        `type = ${quote(TYPES[rank(TYPES.length)]!)}`,
        `source = ${quote(SOURCES[rank(SOURCES.length)]!)}`,
        `ext.tenant = "t${rank(TENANTS)}"`,
        `severity >= WARN`,
        `tags:audit`,
        VOCABULARY[rank(1_000)]!,
      ])} time >= now-1d`,
  },
  {
    what: "facets + histogram + total of a whole day, no other condition",
    target: undefined,
    kind: "summaries",
    filterAt: ({ random }) => {
      const from = END - (1 + random(80)) * 86_400_000;
      return `time >= ${quote(new Date(from).toISOString())} time < ${quote(new Date(from + 86_400_000).toISOString())}`;
    },
  },
  {
    what: "the unfiltered first page, everything",
    target: 50,
    kind: "all",
    filterAt: () => "",
  },
  {
    what: "a rare condition without a time bound",
    target: 100,
    kind: "page",
    filterAt: ({ pick, random, rows, event }) =>
      pick([
        needleWord(random(Math.ceil(rows / NEEDLE_EVERY)) * NEEDLE_EVERY),
        `data.audit.waiver = "w-${(1 + random(Math.max(1, rows / WAIVER_EVERY))) * WAIVER_EVERY - 1}"`,
        `id = ${quote(event().event.id)}`,
        `tags:quarantine type = ${quote(TYPES[TYPES.length - 1]!)}`,
        "nobodyhaseversaidthis",
      ]),
  },
  {
    what: "a minute of receive_time, or a Kafka offset, without a time bound",
    target: 100,
    kind: "page",
    filterAt({ pick, event }) {
      const { acceptTime, position, event: own } = event();
      const [from, before] = [acceptTime, acceptTime + 60_000].map((each) =>
        quote(new Date(each).toISOString()),
      );
      const minute = `receive_time >= ${from} receive_time < ${before}`;
      return pick([minute, `${minute} type = ${quote(own.type)}`, `offset = ${position.offset}`]);
    },
  },
  {
    what: "a rare field, or a part of a rare type or source, without a time bound",
    target: 100,
    kind: "page",
    maxQueries: 50,
    filterAt: ({ pick, random }) =>
      pick([
        "data.audit.level:*",
        `data.audit.waiver = "w-${1 + random(9)}*"`,
        `data.state = ${pick(["open", "paid"])}`,
        `ext.retries > ${random(5)}`,
        "NOT subject:*",
        'type = "com.acme.retur*"',
        'source = "/acme/berlin/sto*"',
        `source = "*${300 + random(700)}"`,
      ]),
  },
  {
    what: "a rare condition that no index serves, in the last day",
    target: undefined,
    kind: "page",
    maxQueries: 3,
    filterAt: ({ event }) => `id = "${event().event.id.slice(0, 8)}*" time >= now-1d`,
  },
];

/** Every type but one is public. */
const PUBLIC_TYPES: ReadonlySet<string> = new Set(TYPES.slice(1));

/** Parses a filter, with `now` fixed at the end of the events' period. */
function queryOf(text: string, tenant: string | undefined): OrderedQuery {
  const parsed = parseFilter(text);
  if (!parsed.ok)
    throw new Error(`${text}: ${parsed.violations.map(({ description }) => description).join(" ")}`);
  const visibility = tenant === undefined ? ALL_EVENTS : { tenant, publicTypes: PUBLIC_TYPES };
  return { filter: parsed.value, now: END, visibility, order: "time desc" };
}

const PAGE = 50;
const LATER_PAGE = 1_000;
const FIELDS: readonly FacetField[] = [
  "type",
  "source",
  "subject",
  "severity",
  "tags",
  "ext.tenant",
  "ext.region",
];

/** Runs a query the way the server does. */
export async function runQuery(
  store: EventSearch,
  { kind }: Pick<Scenario, "kind">,
  query: OrderedQuery,
  after: Cursor | undefined,
): Promise<void> {
  const summaries = (): readonly Promise<unknown>[] => [
    store.facets({ ...query, fields: FIELDS, values: 20 }),
    store.histogram(query),
    store.count({ ...query, limit: 10_001 }),
  ];
  await Promise.all([
    ...(kind === "summaries" ? [] : [store.page({ ...query, after, size: PAGE })]),
    ...(kind === "summaries" || kind === "all" ? summaries() : []),
  ]);
}

/** Generates `times` queries for each scenario. */
export async function prepare(
  store: EventSearch,
  scenarios: readonly Scenario[],
  inputs: RandomInputs,
  times: number,
): Promise<Prepared> {
  const prepared = new Map<Scenario, readonly PreparedQuery[]>();
  for (const scenario of scenarios) {
    const cursors = new Map<string, Cursor | undefined>();
    const queries: PreparedQuery[] = [];
    for (let each = 0; each < Math.min(times, scenario.maxQueries ?? times); each++) {
      const text = scenario.filterAt(inputs);
      const query = queryOf(text, scenario.tenantAt?.(inputs));
      if (scenario.kind === "later page" && !cursors.has(text))
        cursors.set(text, await laterCursor(store, query));
      queries.push({ text, query, after: cursors.get(text) });
    }
    prepared.set(scenario, queries);
  }
  return prepared;
}

/** The cursor of {@link LATER_PAGE} or, if there are fewer pages, of one near the end. */
async function laterCursor(store: EventSearch, query: OrderedQuery): Promise<Cursor | undefined> {
  let after: Cursor | undefined;
  for (let page = 1; page < LATER_PAGE; page += 9) {
    const { next } = await store.page({ ...query, after, size: 9 * PAGE });
    if (next === undefined) break;
    after = next.after;
  }
  return after;
}

/** The minimum time to measure a scenario, in milliseconds. A single round is too short for a stable p95 under load. */
export const MEASURED_MS = 5_000;

/** Yields all items, and repeats them in full rounds until `leastMs` have passed. */
export function* inRounds<T>(queries: readonly T[], leastMs: number): Generator<T> {
  const until = performance.now() + leastMs;
  do yield* queries;
  while (performance.now() < until);
}
