import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import { type HandlerContext, type ServiceImpl } from "@connectrpc/connect";
import { parseEventName } from "#core/event-name.ts";
import { PREVIEW_BYTES } from "#core/search/preview.ts";
import { type EventKey } from "#core/store/lookup.ts";
import { type ScanQuery } from "#core/store/search.ts";
import { type EventReader } from "#core/store/store.ts";
import { type GetEventRequest, type SearchService } from "#gen/weir/v1/search_pb.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type ServerContext } from "../context.ts";
import { abortErrorOf } from "../http/deadlines.ts";
import { toReadError } from "../rpc/read-errors.ts";
import { createGetEventChain } from "../journey/chain.ts";
import { createGetEventJourney, type JourneyOptions } from "../journey/journey.ts";
import { notStored } from "../journey/not-found.ts";
import { createWaitForEvent, type WaitForEventOptions } from "../journey/wait-for-event.ts";
import { createRequestFields } from "../rpc/fields/fields.ts";
import { readPageSize } from "../rpc/fields/pages.ts";
import { aggregateEvents, type AggregateOptions } from "./aggregate.ts";
import { exportMessages } from "./export.ts";
import { readQuery } from "./query.ts";
import { createReadRunner, type ReadsOptions } from "./reads.ts";
import { readSummaries, summarize } from "./summaries.ts";
import { workOf } from "../tenants/work.ts";
import { fromMicros, shownTo, toEventMessage, viewOf, withPreview } from "../rpc/mappers.ts";
import { type WaitForStoring } from "./wait-for-storing.ts";

/** Dependencies of SearchService. */
export interface SearchServiceOptions
  extends ReadsOptions, AggregateOptions, Pick<ServerContext, "mapError"> {
  /** Read-only. Has the rest of an event's journey. */
  readonly database: Database;
  /** Uses the connections of `database`. */
  readonly store: EventReader;
  /** The extension attributes that have a facet. */
  readonly facetExtensions: readonly string[];
  /** The events topic and the consumer group that stores it, for GetEventJourney. */
  readonly log: Pick<JourneyOptions, "admin" | "topic" | "partitions" | "group">;
  readonly waitForStoring: WaitForStoring;
  readonly outboxes: JourneyOptions["outboxes"];
  readonly waits: Pick<WaitForEventOptions, "progress" | "capacity" | "stopping">;
}

const MAX_PAGE_SIZE = 500;
/** A caller who allows partial results wants an answer soon, even while storing is behind. */
const PARTIAL_STORING_WAIT_MS = 500;

/** Implements weir.v1.SearchService. */
export function createSearchService(options: SearchServiceOptions): ServiceImpl<typeof SearchService> {
  const { store, exportStore, schema, admitExport, viewerOf } = options;
  const runRead = createReadRunner(options);
  const parts = { ...options, ...options.log, ...options.waits, runRead };
  return {
    async searchEvents(request, context) {
      const fields = createRequestFields();
      const requested = readQuery(request, await viewerOf(context), fields);
      const size = readPageSize(request.pageSize, fields, MAX_PAGE_SIZE);
      const wanted = readSummaries(request.summaries, request.pageToken === "", fields);
      fields.throwIfInvalid();
      const waits = request.waitForStoring && request.pageToken === "";
      const maxWaitMs = request.allowPartial ? PARTIAL_STORING_WAIT_MS : undefined;
      const wait = (): Promise<boolean> =>
        options.waitForStoring(context.signal, maxWaitMs).catch((error: unknown) => {
          throw toReadError(error, schema) ?? error;
        });
      const storingBehind = waits && !(await wait());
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
      const summarized = summarize(parts, query, wanted, signal);
      const { events, next, starts } = await page;
      return {
        events: events.map((event, index) =>
          shownTo(query, withPreview(toEventMessage(event), starts[index])),
        ),
        ...(next && query.continueAt(next)),
        ...(await summarized),
        searchTime: timestampFromMs(query.now),
        storingBehind,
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

    getEventJourney: createGetEventJourney(parts),
    getEventChain: createGetEventChain(parts),
    waitForEvent: createWaitForEvent(parts),

    aggregateEvents: (request, context) => aggregateEvents(options, request, context, wantsJson(context)),

    async *exportEvents(request, context) {
      const viewer = await viewerOf(context);
      const fields = createRequestFields();
      const query = readQuery(request, viewer, fields);
      fields.throwIfInvalid();
      const { signal } = context;
      try {
        const waits = request.waitForStoring && request.pageToken === "";
        const storingBehind = waits && !(await options.waitForStoring(signal));
        using turns = await admitExport(viewer.share, workOf(context), signal);
        if (storingBehind) yield { storingBehind };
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

/** @throws ConnectError listing every violation in the request. */
function readKey({ name, time }: GetEventRequest): EventKey {
  const fields = createRequestFields();
  const key = { ...fields.take(parseEventName(name))!, time: fields.time("time", time) };
  fields.throwIfInvalid();
  return key;
}

/**
 * Whether the response will be encoded as JSON. Connect, gRPC and gRPC-Web use the request's content type; a Connect
 * GET uses the `encoding` parameter.
 */
export function wantsJson({ requestHeader, requestMethod, url }: HandlerContext): boolean {
  if (requestMethod === "GET") return new URL(url).searchParams.get("encoding") === "json";
  return /[/+]json\b/i.test(requestHeader.get("content-type") ?? "");
}
