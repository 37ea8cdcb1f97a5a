import { Code, type ConnectError, type HandlerContext, type ServiceImpl } from "@connectrpc/connect";
import { parseEventName } from "#core/event-name.ts";
import { quote } from "#core/violations.ts";
import { type Violation } from "#core/reason.ts";
import {
  type GetEventRequest,
  type SearchEventsRequest,
  type SearchService,
} from "#gen/weir/v1/search_pb.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type EventKey, exportEvents, getEvent, searchEvents } from "#postgres/search/index.ts";
import { type Telemetry } from "#runtime/telemetry.ts";
import { type ErrorMapper } from "../rpc/error-mapper.ts";
import { failureOf, toConnectError } from "../rpc/errors.ts";
import { abortErrorOf } from "../http/deadlines.ts";
import { toReadError } from "../rpc/read-errors.ts";
import { type SchemaWatch } from "../health/schema-watch.ts";
import { adviceFor } from "./advice.ts";
import { createGetEventJourney, type JourneyOptions } from "../journey/journey.ts";
import { exportCapacityReached, exportMessages } from "./export.ts";
import { type Question, readQuestion } from "./query.ts";
import { createInReadTurn } from "./reads.ts";
import { readSummaries, summarize, type Wanted } from "./summaries.ts";
import { type Semaphore } from "../semaphore.ts";
import { fromMicros, toEventMessage, toMicros, viewOf } from "../rpc/mappers.ts";

/** What SearchService needs. */
export interface SearchServiceOptions {
  /** For reading alone, with a bound on every statement. */
  readonly database: Database;
  /** As `database`, for exports, which have connections of their own. */
  readonly exportDatabase: Database;
  readonly schema: Pick<SchemaWatch, "behind">;
  /** How many reads may run at once and wait: one for each connection of `database`. */
  readonly turns: Semaphore;
  /** How many exports may run at once: one for each connection of `exportDatabase`. */
  readonly exportTurns: Semaphore;
  /** The extension attributes that have a facet. */
  readonly facetExtensions: readonly string[];
  readonly telemetry: Telemetry;
  readonly funnel: ErrorMapper;
  /** The log, and the consumer group that stores it: for journeys. */
  readonly log: Pick<JourneyOptions, "admin" | "topic" | "partitions" | "group">;
}

const DEFAULT_PAGE_SIZE = 50;
const MAX_PAGE_SIZE = 500;

/** weir.v1.SearchService over the store. A page is one statement, and so is each of its summaries. */
export function createSearchService(options: SearchServiceOptions): ServiceImpl<typeof SearchService> {
  const { database, exportDatabase, schema, exportTurns } = options;
  const inReadTurn = createInReadTurn(options);
  const summaries = { ...options, inReadTurn };
  return {
    async searchEvents(request, context) {
      const { question, size, wanted } = readSearch(request);
      using work = abortable(context.signal);
      const { signal } = work;
      const page = inReadTurn({ method: "search", signal, advice: adviceFor(question) }, () =>
        // One more than asked for says whether there is a page after this one.
        searchEvents(database, { ...question, limit: size + 1 }, signal),
      );
      // The page has asked for its turn by now, so none of its summaries goes before it.
      const summed = summarize(summaries, question, wanted, signal);
      const found = await page;
      const events = found.slice(0, size);
      const last = found.length > size ? events.at(-1) : undefined;
      return {
        events: events.map((event) => toEventMessage(event)),
        nextPageToken: last === undefined ? "" : question.tokenAfter(last),
        ...(await summed),
      };
    },

    async getEvent(request, context) {
      const key = readKey(request);
      const { signal } = context;
      const found = await inReadTurn({ method: "get", signal }, async () => {
        const event = isStorable(key) ? await getEvent(database, key, signal) : undefined;
        if (event === undefined) throw notFound(request);
        return event;
      });
      return {
        event: toEventMessage(viewOf(found.event), speaksJson(context)),
        otherTimes: found.otherTimes.map(fromMicros),
      };
    },

    getEventJourney: createGetEventJourney({ ...options.log, database, inReadTurn }),

    async *exportEvents(request, context) {
      const asked = readQuestion(request);
      if (!asked.ok) throw refusal(asked.violations);
      const { value: question } = asked;
      const { signal } = context;
      try {
        using turn = await exportTurns.acquire(signal);
        if (turn === undefined) throw exportCapacityReached();
        yield* exportMessages(exportEvents(exportDatabase, question, signal), question, speaksJson(context));
      } catch (cause) {
        if (signal.aborted) throw abortErrorOf(signal);
        throw toReadError(cause, schema.behind, adviceFor(question)) ?? cause;
      }
    },
  };
}

/** A signal that is raised with another one, and when it is disposed of: what still runs then is wanted no more. */
function abortable(signal: AbortSignal): Disposable & { readonly signal: AbortSignal } {
  const controller = new AbortController();
  return {
    signal: AbortSignal.any([signal, controller.signal]),
    [Symbol.dispose]: () => controller.abort(ENDED),
  };
}

/** Nobody hears it. Without a reason there would be a new one with a stack for each search: 0.1 ms. */
const ENDED = new Error("The search has ended.");

interface Search {
  readonly question: Question;
  /** Events on the page at most. */
  readonly size: number;
  readonly wanted: readonly Wanted[];
}

/** @throws ConnectError with every fault of the request. */
function readSearch(request: SearchEventsRequest): Search {
  const { pageSize, pageToken } = request;
  const question = readQuestion(request);
  const { wanted, faults } = readSummaries(request.summaries, pageToken === "");
  const sizeFaults: Violation[] = [];
  if (pageSize < 0) {
    const description = `A page cannot have ${pageSize} events: give 1 to ${MAX_PAGE_SIZE}, or 0 for ${DEFAULT_PAGE_SIZE}.`;
    sizeFaults.push({ field: "page_size", reason: "INVALID_PAGE_SIZE", description });
  }
  const all = [...(question.ok ? [] : question.violations), ...sizeFaults, ...faults];
  if (!question.ok || all.length > 0) throw refusal(all);
  const size = Math.min(pageSize === 0 ? DEFAULT_PAGE_SIZE : pageSize, MAX_PAGE_SIZE);
  return { question: question.value, size, wanted };
}

/** @throws ConnectError with every fault of the request. */
function readKey({ name, time }: GetEventRequest): EventKey {
  const identity = parseEventName(name);
  const faults: Violation[] = identity.ok ? [] : [...identity.violations];
  const micros = time && toMicros(time);
  if (time !== undefined && micros === undefined) {
    const description = "The time must lie in the years 0001 to 9999, with nanos from 0 to 999,999,999.";
    faults.push({ field: "time", reason: "INVALID_REQUEST", description });
  }
  if (!identity.ok || faults.length > 0) throw refusal(faults);
  return { ...identity.value, time: micros };
}

/** @param faults at least one */
function refusal(faults: readonly Violation[]): ConnectError {
  return toConnectError(failureOf(faults as [Violation, ...Violation[]]));
}

/** PostgreSQL has no text with a NUL, and no event has one either. */
function isStorable({ source, id }: EventKey): boolean {
  return !source.includes("\0") && !id.includes("\0");
}

function notFound({ name, time }: GetEventRequest): ConnectError {
  const which = time === undefined ? "" : " and this time";
  return toConnectError({
    code: Code.NotFound,
    reason: "EVENT_NOT_FOUND",
    message: `No event with the name ${quote(name)}${which} is stored. One that was accepted a moment ago may be stored in the next.`,
  });
}

/**
 * Whether the answer goes out as JSON, by the rules of Connect, gRPC and gRPC-Web for a request's media type and of
 * Connect for a GET.
 */
export function speaksJson({ requestHeader, requestMethod, url }: HandlerContext): boolean {
  if (requestMethod === "GET") return new URL(url).searchParams.get("encoding") === "json";
  return /[/+]json\b/i.test(requestHeader.get("content-type") ?? "");
}
