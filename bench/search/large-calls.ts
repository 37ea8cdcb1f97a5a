import { type MessageInitShape } from "@bufbuild/protobuf";
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import { createClient, type Transport } from "@connectrpc/connect";

import { formatEventName } from "#core/event-name.ts";
import { type CloudEvent } from "#core/event.ts";
import { AccountingService } from "#gen/weir/admin/v1/accounting_pb.ts";
import { StatusService } from "#gen/weir/admin/v1/status_pb.ts";
import { EventTypeService } from "#gen/weir/v1/event_type_pb.ts";
import { OverviewService } from "#gen/weir/v1/overview_pb.ts";
import { type SearchEventsRequestSchema, SearchService, Summary } from "#gen/weir/v1/search_pb.ts";

import { aggregate } from "../aggregate/questions.ts";
import { CHUNK, createChunk, END, needleWord, SOURCES, TYPES, VOCABULARY } from "./events.ts";

// The cases of `npm run bench -- large` that call a server. The word before a case's colon names its part, for `--only`.

/** How many days the events span. */
export const DAYS = 7;

/** What a viewer token may see. */
export interface Viewer {
  readonly types: string[];
  readonly filter: string;
}

interface Input {
  readonly transport: Transport;
  /** How many events are stored. */
  readonly events: number;
  /** Counts a case's calls from 0, so that each can ask for another value. */
  readonly nth: number;
}

/** One case. */
export interface Call {
  readonly what: string;
  /** Without it, the caller is an operator. */
  readonly viewer?: Viewer;
  /** Resolves to a few words about the result. */
  readonly call: (input: Input) => Promise<string>;
}

const HOUR_MS = 3_600_000;
const WEEK_HOURS = DAYS * 24;

const timeAgo = (hours: number): string => JSON.stringify(new Date(END - hours * HOUR_MS).toISOString());
/** Like the console's ranges, it begins within an hour. */
const lastHours = (hours: number): string => `time >= ${timeAgo(hours - 0.6)}`;
const WEEK = lastHours(WEEK_HOURS);

type SearchRequest = Pick<
  MessageInitShape<typeof SearchEventsRequestSchema>,
  "orderBy" | "pageSize" | "summaries" | "withPreview"
>;

function search(filterOf: (nth: number) => string, request: SearchRequest): Call["call"] {
  return async ({ transport, nth }) => {
    const client = createClient(SearchService, transport);
    const found = await client.searchEvents({ ...request, filter: filterOf(nth) });
    const sampled = found.facets.filter(({ capped }) => capped).length;
    return [
      `${found.events.length} found`,
      ...(found.searchedTo === undefined ? [] : ["not all searched"]),
      ...(sampled === 0 ? [] : [`${sampled} facets sampled`]),
      ...(found.missing.length === 0 ? [] : [`${found.missing.length} summaries missing`]),
    ].join(", ");
  };
}

function page(filterOf: (nth: number) => string, orderBy = "time desc"): Call["call"] {
  return search(filterOf, { orderBy, pageSize: 100, summaries: [Summary.NONE], withPreview: true });
}

/** Without any `summaries`, it asks for all. */
function summarize(filterOf: (nth: number) => string, ...summaries: Summary[]): Call["call"] {
  return search(filterOf, { pageSize: 1, summaries });
}

function statistic(requestOf: (nth: number) => Parameters<typeof aggregate>[1]): Call["call"] {
  return async ({ transport, nth }) => {
    const { count, distinct } = await aggregate(createClient(SearchService, transport), requestOf(nth));
    return `${count} events${distinct ? `, ${distinct} values` : ""}`;
  };
}

function sum(filterOf: (nth: number) => string): Call["call"] {
  return statistic((nth) => ({ filter: filterOf(nth), sum: "data.amount", groupBy: ["data.currency"] }));
}

function overview(hours: number): Call["call"] {
  return async ({ transport }) => {
    const range = { startTime: timestampFromMs(END - hours * HOUR_MS), endTime: timestampFromMs(END) };
    const { count } = await createClient(OverviewService, transport).getOverview(range);
    return `${count} events`;
  };
}

/** For a call whose result says nothing about its time. */
function only(call: (transport: Transport, input: Input) => Promise<unknown>): Call["call"] {
  return (input) => call(input.transport, input).then(() => "");
}

let middleChunk: readonly CloudEvent[] | undefined;

/** The name of an event from the middle of the week. The first call also takes the time to generate it. */
function nameOf({ events, nth }: Input): { readonly name: string } {
  middleChunk ??= createChunk(Math.floor(events / CHUNK / 2), events, DAYS).map(({ event }) => event);
  const { source, id } = middleChunk[nth]!;
  return { name: formatEventName(source, id) };
}

const ofType = (nth: number): string => `type = "${TYPES[nth]}"`;
const ofCustomer = (nth: number): string => `subject = "customers/c-${500 + nth}"`;
const TYPE = { name: `eventTypes/${TYPES[0]}` };

const CONSOLE: readonly Call[] = [
  { what: "console: the status", call: only((to) => createClient(StatusService, to).getStatus({})) },
  { what: "console: the storage", call: only((to) => createClient(AccountingService, to).getStorage({})) },
  { what: "console: the overview of a day", call: overview(24) },
  { what: "console: the overview of the week", call: overview(WEEK_HOURS) },
  { what: "console: the overview of an hour", call: summarize(() => lastHours(1.5)) },
  {
    what: "console: the overview's facets of a source, in the week",
    call: summarize((nth) => `source = "${SOURCES[nth]}" time >= ${timeAgo(WEEK_HOURS)}`, Summary.FACETS),
  },
  { what: "console: a page of events", call: page(() => lastHours(24)) },
  { what: "console: the summaries of a day", call: summarize(() => lastHours(24)) },
  { what: "console: the summaries of the week", call: summarize(() => WEEK) },
  {
    what: "console: an event",
    call: only((to, input) => createClient(SearchService, to).getEvent(nameOf(input))),
  },
  {
    what: "console: an event's journey",
    call: only((to, input) => createClient(SearchService, to).getEventJourney(nameOf(input))),
  },
  {
    what: "console: an event's chain",
    call: only((to, input) => createClient(SearchService, to).getEventChain(nameOf(input))),
  },
  { what: "console: an event's neighbours", call: page((nth) => `${ofCustomer(nth)} time < ${timeAgo(80)}`) },
  { what: "console: the types", call: only((to) => createClient(EventTypeService, to).listEventTypes({})) },
  { what: "console: a type", call: only((to) => createClient(EventTypeService, to).getEventType(TYPE)) },
  { what: "console: a type's volume", call: summarize((nth) => `${ofType(nth)} ${WEEK}`, Summary.HISTOGRAM) },
  {
    what: "console: a type's inferred schema",
    call: only((to) => createClient(EventTypeService, to).inferSchema(TYPE)),
  },
  {
    what: "console: a subscription's preview",
    call: summarize((nth) => `${ofType(nth)} data.amount > 9000 ${lastHours(24)}`, Summary.TOTAL),
  },
];

const VIEWERS: Readonly<Record<string, Viewer>> = {
  "a customer": { types: TYPES.slice(0, 10), filter: ofCustomer(0) },
  "a region": { types: [TYPES[0]!], filter: 'ext.region = "eu-1"' },
};

const OF_VIEWERS: readonly Call[] = Object.entries(VIEWERS).flatMap(([whose, viewer]) =>
  Object.entries({
    "a page": page(() => ""),
    "a page with a rare word": page((nth) => needleWord(250_000 * nth)),
    "a page with part of a subject": page((nth) => `subject = "*-${17_777 + nth}*"`),
    "the summaries of a day": summarize(() => lastHours(24)),
    "the summaries of the week": summarize(() => WEEK),
    "a sum of the week": sum(() => WEEK),
  }).map(([what, call]) => ({ what: `viewer: ${what}, for ${whose}`, viewer, call })),
);

const offsets = (from: number, length: number): string => `offset >= ${from} offset < ${from + length}`;
const received = (hours: number): string => `receive_time < ${timeAgo(hours)}`;

const SEARCHES: readonly Call[] = [
  { what: "search: 9,000 old offsets", call: page((nth) => `partition = ${nth} ${offsets(1_000, 9_000)}`) },
  { what: "search: 11,000 old offsets", call: page((nth) => `partition = ${nth} ${offsets(1_000, 11_000)}`) },
  { what: "search: a rare word", call: page((nth) => needleWord(250_000 * nth)) },
  { what: "search: two frequent words", call: page((nth) => `${VOCABULARY[20 + nth]} ${VOCABULARY[40]}`) },
  { what: "search: a phrase", call: page((nth) => `"${VOCABULARY[20 + nth]} ${VOCABULARY[40]}"`) },
  {
    what: "search: two values that never meet",
    call: page((nth) => `${ofType(nth + 1)} data.status = paid`),
  },
  { what: "search: a rare field", call: page(() => "data.audit.level:*") },
  { what: "search: a rare number", call: page((nth) => `data.weight > ${19_998 - nth}`) },
  { what: "search: a number that no event has", call: page((nth) => `data.amount > ${20_000 + nth}`) },
  { what: "search: part of a source that no event has", call: page((nth) => `source = "*${400 + nth}"`) },
  { what: "search: received before the last six days", call: page((nth) => received(144 + nth)) },
  { what: "subject: part of a frequent one", call: page((nth) => `subject = "*-${77 + nth}*"`) },
  { what: "subject: part of a rare one", call: page((nth) => `subject = "*-${177_777 + nth}*"`) },
  { what: "subject: part of none", call: page((nth) => `subject = "*-x${nth}*"`) },
  {
    what: "subject: the summaries of a rare part",
    call: summarize((nth) => `subject = "*-${7_777 + nth}*"`),
  },
  {
    what: "subject: the summaries of a frequent part",
    call: summarize((nth) => `subject = "*-${77 + nth}*"`),
  },
];

const AGGREGATIONS: readonly Call[] = [
  {
    what: "sum: of no events, which only checks that it is complete",
    call: sum(() => `time >= ${timeAgo(0)}`),
  },
  { what: "sum: of a day", call: sum(() => lastHours(24)) },
  { what: "sum: of the week", call: sum(() => "") },
  {
    what: "sum: of a source with 0.4 % of the events",
    call: sum((nth) => `source = "${SOURCES[40 + nth]}"`),
  },
  { what: "sum: of a source with 0.1 %", call: sum((nth) => `source = "${SOURCES[170 + nth]}"`) },
  { what: "sum: of what was received in six days", call: sum((nth) => received(24 + nth)) },
  ...["data.customer.id", "data.customerId", "subject"].flatMap((distinct) => [
    { what: `distinct: ${distinct} in a day`, call: statistic(() => ({ filter: lastHours(24), distinct })) },
    { what: `distinct: ${distinct} in the week`, call: statistic(() => ({ distinct })) },
  ]),
  { what: "distinct: subject by day", call: statistic(() => ({ distinct: "subject", groupBy: ["day"] })) },
  { what: "percentiles: of the week", call: statistic(() => ({ percentileOf: "data.amount" })) },
  {
    what: "percentiles: of the week by source",
    call: statistic(() => ({ percentileOf: "data.amount", groupBy: ["source"] })),
  },
];

/** All cases, in the order in which they run. */
export const CALLS: readonly Call[] = [...CONSOLE, ...OF_VIEWERS, ...SEARCHES, ...AGGREGATIONS];
