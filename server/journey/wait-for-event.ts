import { setTimeout as sleep } from "node:timers/promises";
import { type MessageInitShape } from "@bufbuild/protobuf";
import { Code, type ConnectError, type HandlerContext } from "@connectrpc/connect";
import { type EventKey } from "#core/store/lookup.ts";
import { ALL_EVENTS, type FullVisibility } from "#core/tenants/visibility.ts";
import { Stage } from "#gen/weir/v1/event_pb.ts";
import { type WaitForEventRequest, type WaitForEventResponseSchema } from "#gen/weir/v1/search_pb.ts";
import { type Arrival, arrivalsOf } from "#postgres/journey/arrivals.ts";
import { type Progress } from "#postgres/log/progress.ts";
import { tenantIdOf } from "../auth/auth.ts";
import { abortErrorOf } from "../http/deadlines.ts";
import { waitTime } from "../ingest/receipts.ts";
import { toConnectError } from "../rpc/errors.ts";
import { createRequestFields } from "../rpc/fields/fields.ts";
import { type Share } from "../tenants/shares.ts";
import { requireFull, type Viewer } from "../tenants/viewer.ts";
import { createArrivalWatch } from "./arrival-watch.ts";
import { type JourneyOptions } from "./journey.ts";
import { toRecorded } from "./outbox-stations.ts";
import { readEventKey } from "./request.ts";

/** Dependencies of WaitForEvent. */
export interface WaitForEventOptions extends Omit<JourneyOptions, "admin" | "topic" | "partitions"> {
  readonly progress: Pick<Progress, "follow">;
  /** The most calls that can wait at once: this many for the operator, and as many for all tenants together. */
  readonly capacity: number;
  /** Ends the waits when the server stops. */
  readonly stopping: AbortSignal;
}

type Response = MessageInitShape<typeof WaitForEventResponseSchema>;

/** An event that a tenant waits for. */
interface TenantKey extends EventKey {
  readonly viewer: Viewer;
}

const DEFAULT_TIMEOUT_MS = 10_000;
const MAX_TIMEOUT_MS = 300_000;
const AWAITABLE: readonly Stage[] = [Stage.UNSPECIFIED, Stage.STORED, Stage.FANNED_OUT];

/** Implements SearchService/WaitForEvent. */
export function createWaitForEvent(options: WaitForEventOptions) {
  const { database, store, runRead, group, stopping } = options;
  const lookUp = (
    events: readonly EventKey[],
    visibility: FullVisibility,
    signal: AbortSignal,
    share: Share = "operator",
  ) =>
    runRead({ method: "get", share, signal }, () =>
      arrivalsOf(database, store, group, events, visibility, signal),
    );
  const watch = createArrivalWatch({ ...options, lookUp: (events) => lookUp(events, ALL_EVENTS, stopping) });
  const tenantWatch = createArrivalWatch({ ...options, lookUp: lookUpForTenants });

  /** One lookup serves all tenants until something is stored under a name. Only then is its tenant's view needed. */
  async function lookUpForTenants(keys: readonly TenantKey[]): Promise<readonly (Arrival | undefined)[]> {
    const times = await runRead({ method: "get", share: "operator", signal: stopping }, () =>
      store.timesOf(keys, ALL_EVENTS, stopping),
    );
    const arrivals: (Arrival | undefined)[] = keys.map(() => undefined);
    for (const [index, key] of keys.entries())
      if (times[index] !== undefined)
        [arrivals[index]] = await lookUp([key], requireFull(await key.viewer.currentVisibility()), stopping);
    return arrivals;
  }

  /** Only a wait that fails asks the outboxes, so that the usual one puts no load on the applications' databases. */
  async function notArrived(event: EventKey, context: HandlerContext): Promise<Response> {
    if (tenantIdOf(context) !== undefined) return { stage: Stage.UNSPECIFIED };
    const timeLeftMs = Math.max(0, context.timeoutMs() ?? Infinity);
    const { entries } = await options.outboxes.search(event, context.signal, timeLeftMs / 2);
    const own = entries.filter(({ eventTime }) => event.time === undefined || eventTime === event.time);
    const entry = own.find(({ state }) => state !== "POISONED") ?? own[0];
    return { stage: Stage.UNSPECIFIED, ...(entry && { recorded: toRecorded(entry) }) };
  }

  return async (request: WaitForEventRequest, context: HandlerContext): Promise<Response> => {
    const { signal } = context;
    const { event, timeoutMs } = readRequest(request);
    const endsAt = performance.now() + Math.min(timeoutMs, waitTime(context.timeoutMs() ?? Infinity));
    const viewer = await options.viewerOf(context);
    const visibility = requireFull(viewer.visibility);
    const join = () =>
      visibility.tenant === undefined ? watch.join(event) : tenantWatch.join({ ...event, viewer });
    using waiter = timeoutMs > 0 ? join() : undefined;
    const [known] = await lookUp([event], visibility, signal, viewer.share);
    if (known !== undefined) return toResponse(known, request.stage);
    if (timeoutMs === 0) return notArrived(event, context);
    if (waiter === undefined) throw capacityReached();

    const finished = new AbortController();
    const ended = sleep(Math.max(0, endsAt - performance.now()), undefined, {
      signal: AbortSignal.any([signal, stopping, finished.signal]),
    }).catch(() => undefined);
    const arrival = await Promise.race([waiter.arrival, ended]);
    finished.abort();
    if (signal.aborted) throw abortErrorOf(signal);
    return arrival === undefined ? notArrived(event, context) : toResponse(arrival, request.stage);
  };
}

/** @throws ConnectError listing every violation in the request. */
function readRequest({ name, time, stage, timeout }: WaitForEventRequest) {
  const fields = createRequestFields();
  const event = readEventKey("name", name, time, fields);
  if (!AWAITABLE.includes(stage)) fields.check("stage", "Use STAGE_STORED or STAGE_FANNED_OUT.");
  const timeoutMs =
    fields.duration("timeout", timeout, { min: 0, max: MAX_TIMEOUT_MS }) ?? DEFAULT_TIMEOUT_MS;
  fields.throwIfInvalid();
  return { event, timeoutMs };
}

function toResponse(arrival: Arrival, requested: Stage): Response {
  if (arrival.stage === "dead_lettered")
    return { stage: Stage.DEAD_LETTERED, deadLetter: arrival.deadLetter };
  return {
    // Deliveries commit with the event's checkpoint, so both stages are reached together.
    stage: requested === Stage.FANNED_OUT ? requested : Stage.STORED,
    deliveries: [...arrival.deliveries],
    truncated: arrival.truncated,
  };
}

function capacityReached(): ConnectError {
  return toConnectError({
    code: Code.Unavailable,
    reason: "SEARCH_CAPACITY",
    message: "Too many calls are waiting for events. Retry later.",
    metadata: { setting: "WEIR_PROGRESS_NAME_WAITS" },
    retryAfterMs: 1_000,
  });
}
