import { type ConnectError, type HandlerContext, type ServiceImpl } from "@connectrpc/connect";
import { parseEventName } from "#core/event-name.ts";
import { PREVIEW_BYTES } from "#core/search/preview.ts";
import { type Violation } from "#core/reason.ts";
import { type EventKey } from "#core/store/lookup.ts";
import { type EventSearch, type ScanQuery } from "#core/store/search.ts";
import { type EventReader } from "#core/store/store.ts";
import {
  type GetEventRequest,
  type SearchEventsRequest,
  type SearchService,
} from "#gen/weir/v1/search_pb.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type Telemetry } from "#runtime/telemetry.ts";
import { type ErrorMapper } from "../rpc/error-mapper.ts";
import { failureOf, toConnectError, valueOf } from "../rpc/errors.ts";
import { abortErrorOf } from "../http/deadlines.ts";
import { toReadError } from "../rpc/read-errors.ts";
import { type ReadSource } from "../health/schema-watch.ts";
import { createGetEventChain } from "../journey/chain.ts";
import { createGetEventJourney, type JourneyOptions } from "../journey/journey.ts";
import { notStored } from "../journey/not-found.ts";
import { createWaitForEvent, type WaitForEventOptions } from "../journey/wait-for-event.ts";
import { exportMessages } from "./export.ts";
import { type AdmitExport } from "./export-admission.ts";
import { type SearchQuery, readQuery } from "./query.ts";
import { createReadRunner } from "./reads.ts";
import { readSummaries, summarize, type SummaryKind } from "./summaries.ts";
import { type SharedSemaphore } from "../tenants/shares.ts";
import { type Viewer, type ViewerOf } from "../tenants/viewer.ts";
import { workOf } from "../tenants/work.ts";
import { fromMicros, shownTo, toEventMessage, toMicros, viewOf, withPreview } from "../rpc/mappers.ts";

/** Dependencies of SearchService. */
export interface SearchServiceOptions {
  /** Read-only. Has the rest of an event's journey. */
  readonly database: Database;
  /** Uses the connections of `database`. */
  readonly store: EventReader;
  /** Has connections of its own. */
  readonly exportStore: EventSearch;
  readonly schema: ReadSource;
  /** Limits concurrent reads: one permit per connection of `database`. */
  readonly semaphore: SharedSemaphore;
  /** Limits concurrent exports: one permit per connection of `exportStore`. */
  readonly admitExport: AdmitExport;
  /** The time budget of requests with allow_partial. */
  readonly budgetMs: number;
  /** The extension attributes that have a facet. */
  readonly facetExtensions: readonly string[];
  readonly telemetry: Telemetry;
  readonly viewerOf: ViewerOf;
  readonly mapError: ErrorMapper;
  /** The events topic and the consumer group that stores it, for GetEventJourney. */
  readonly log: Pick<JourneyOptions, "admin" | "topic" | "partitions" | "group">;
  readonly outboxes: JourneyOptions["outboxes"];
  readonly waits: Pick<WaitForEventOptions, "progress" | "capacity" | "stopping">;
}

const DEFAULT_PAGE_SIZE = 50;
const MAX_PAGE_SIZE = 500;

/** Implements weir.v1.SearchService. */
export function createSearchService(options: SearchServiceOptions): ServiceImpl<typeof SearchService> {
  const { database, store, exportStore, schema, admitExport, viewerOf } = options;
  const runRead = createReadRunner(options);
  const summaries = { ...options, runRead };
  return {
    async searchEvents(request, context) {
      const { query: requested, size, wanted } = readSearch(request, await viewerOf(context));
      const budgetMs = request.allowPartial ? options.budgetMs : undefined;
      const query = { ...requested, budgetMs, isInteractive: true };
      using work = abortable(context.signal);
      const { signal } = work;
      const page = runRead(
        {
          method: "search",
          share: query.share,
          signal,
          advice: timeoutAdvice(store.adviceFor(query), request),
        },
        async () => {
          const found = await store.page({ ...query, size }, signal);
          const starts = request.withPreview
            ? await store.payloadStarts(found.events, PREVIEW_BYTES, signal)
            : [];
          return { ...found, starts };
        },
      );
      // The page has already requested its permit, so its summaries cannot overtake it.
      const summarized = summarize(summaries, query, wanted, signal);
      const { events, next, starts } = await page;
      return {
        events: events.map((event, index) =>
          shownTo(query, withPreview(toEventMessage(event), starts[index])),
        ),
        ...(next && query.continueAt(next)),
        ...(await summarized),
      };
    },

    async getEvent(request, context) {
      const key = readKey(request);
      const viewer = await viewerOf(context);
      const { signal } = context;
      const found = await runRead({ method: "get", share: viewer.share, signal }, async () => {
        const event = await store.get(key, viewer.visibility, signal);
        if (event === undefined) throw notStored(request);
        return event;
      });
      return {
        event: shownTo(viewer, toEventMessage(viewOf(found.event), wantsJson(context))),
        otherTimes: found.otherTimes.map(fromMicros),
      };
    },

    getEventJourney: createGetEventJourney({
      ...options.log,
      outboxes: options.outboxes,
      database,
      store,
      runRead,
      viewerOf,
    }),

    getEventChain: createGetEventChain({ database, store, runRead, viewerOf }),

    waitForEvent: createWaitForEvent({
      ...options.waits,
      group: options.log.group,
      outboxes: options.outboxes,
      database,
      store,
      runRead,
      viewerOf,
    }),

    async *exportEvents(request, context) {
      const viewer = await viewerOf(context);
      const query = valueOf(readQuery(request, viewer));
      const { signal } = context;
      try {
        using turns = await admitExport(viewer.share, workOf(context), signal);
        const budgetMs = request.allowPartial ? options.budgetMs : undefined;
        const read = (rest: ScanQuery) => turns.inTurn(exportStore.export({ ...rest, budgetMs }, signal));
        yield* exportMessages(read, query, viewer, wantsJson(context));
      } catch (cause) {
        if (signal.aborted) throw abortErrorOf(signal);
        throw toReadError(cause, schema, timeoutAdvice(store.adviceFor(query), request)) ?? cause;
      }
    },
  };
}

function timeoutAdvice(advice: string, { allowPartial }: { readonly allowPartial: boolean }): string {
  return allowPartial ? advice : `${advice} Or set allow_partial to get the results in parts.`;
}

/** Derives a signal that is also aborted on disposal, to cancel any work still running. */
function abortable(signal: AbortSignal): Disposable & { readonly signal: AbortSignal } {
  const controller = new AbortController();
  return {
    signal: AbortSignal.any([signal, controller.signal]),
    [Symbol.dispose]: () => controller.abort(ENDED),
  };
}

/** Never reaches a caller. A shared abort reason avoids capturing a stack trace for every search. */
const ENDED = new Error("The search has ended.");

interface Search {
  readonly query: SearchQuery;
  /** The page size. */
  readonly size: number;
  readonly wanted: readonly SummaryKind[];
}

/** @throws ConnectError listing every violation in the request. */
function readSearch(request: SearchEventsRequest, viewer: Viewer): Search {
  const { pageSize, pageToken } = request;
  const query = readQuery(request, viewer);
  const { wanted, violations } = readSummaries(request.summaries, pageToken === "");
  const sizeViolations: Violation[] = [];
  if (pageSize < 0) {
    const description = `Invalid page size ${pageSize}. Use 1 to ${MAX_PAGE_SIZE}, or 0 for the default of ${DEFAULT_PAGE_SIZE}.`;
    sizeViolations.push({ field: "page_size", reason: "INVALID_PAGE_SIZE", description });
  }
  const all = [...(query.ok ? [] : query.violations), ...sizeViolations, ...violations];
  if (!query.ok || all.length > 0) throw toInvalidArgument(all);
  const size = Math.min(pageSize === 0 ? DEFAULT_PAGE_SIZE : pageSize, MAX_PAGE_SIZE);
  return { query: query.value, size, wanted };
}

/** @throws ConnectError listing every violation in the request. */
function readKey({ name, time }: GetEventRequest): EventKey {
  const identity = parseEventName(name);
  const violations: Violation[] = identity.ok ? [] : [...identity.violations];
  const micros = time && toMicros(time);
  if (time !== undefined && micros === undefined) {
    const description = "The time must be in the years 0001 to 9999, with nanos from 0 to 999,999,999.";
    violations.push({ field: "time", reason: "INVALID_REQUEST", description });
  }
  if (!identity.ok || violations.length > 0) throw toInvalidArgument(violations);
  return { ...identity.value, time: micros };
}

/** @param violations must not be empty. */
function toInvalidArgument(violations: readonly Violation[]): ConnectError {
  return toConnectError(failureOf(violations as [Violation, ...Violation[]]));
}

/**
 * Whether the response will be encoded as JSON. Connect, gRPC and gRPC-Web use the request's content type; a Connect
 * GET uses the `encoding` parameter.
 */
export function wantsJson({ requestHeader, requestMethod, url }: HandlerContext): boolean {
  if (requestMethod === "GET") return new URL(url).searchParams.get("encoding") === "json";
  return /[/+]json\b/i.test(requestHeader.get("content-type") ?? "");
}
