import { type CallOptions, type Client, Code, ConnectError } from "@connectrpc/connect";
import { type DeliveryService, type PullDeliveriesResponse } from "../gen/weir/v1/delivery_pb.ts";
import { weirErrorOf } from "../rpc/error.ts";
import { isMethodMissing } from "../rpc/retry.ts";

// Everything that a consumer knows about older releases of Weir. During an upgrade, any call can reach an older server, which
// ignores an unknown field in a binary request and rejects it in JSON.
//
// - 0.6 added ReleaseDeliveries and RejectDeliveries.
// - 0.7 added acknowledgements in a pull, runs, `waitOnly`, `moreDue`, postponing, the consumer's name and ReportConsumer.
// - 0.8 added handovers with their wait ids, and the `delay` of a release.
// - 0.9 added the consumer's version, and the `backoff` of a release.
// - 0.10 added handovers between two calls, and `skippedAckIds`.

type Service = Client<typeof DeliveryService>;
type RequestOf<Method extends keyof Service> = Parameters<Service[Method]>[0];

/** What a consumer's next pull or long poll may use. The next call can reach another server, so only the last call counts. */
export interface ServerSupport {
  /** Whether a pull can carry acknowledgements. */
  readonly acceptsAcks: boolean;
  /** Whether the server can answer a long poll with deliveries. */
  readonly handsOver: boolean;
  /** Whether the server can keep a long poll open between two calls. */
  readonly keepsWaits: boolean;
  /** Adds the consumer's version to a request, and leaves out the fields that the server may not know. */
  adapt(request: RequestOf<"pullDeliveries">): RequestOf<"pullDeliveries">;
  noteResponse(response: PullDeliveriesResponse): void;
  /** Returns true if the call may have failed on a field that the next call leaves out. */
  noteFailure(error: unknown): boolean;
}

/** How long the consumer's version is left out after a server has rejected it. */
const NO_CONSUMER_VERSION_MS = 60_000;

export function createServerSupport(consumerVersion = ""): ServerSupport {
  let version: "unknown" | "before 0.7" | "at least 0.7" = "unknown";
  let handsOver = false;
  let keepsWaits = false;
  let sentVersion = "";
  let noVersionUntil = 0;
  return {
    get acceptsAcks() {
      return version === "at least 0.7";
    },
    get handsOver() {
      return handsOver;
    },
    get keepsWaits() {
      return keepsWaits;
    },
    adapt(request) {
      // Without `waitOnly`, a long poll leases what becomes due, up to its counts.
      const safe =
        version === "at least 0.7"
          ? request
          : { ...request, waitOnly: false, acceptsRuns: false, maxRunLength: 0 };
      // These fields are sent until the server turns out to be older. The first call must already have the consumer's name,
      // or Weir would list it twice, and the call after a failure must name the long poll that it has abandoned.
      if (version === "before 0.7")
        return { ...safe, consumer: "", client: "", waitId: 0n, nextWaitId: 0n, abandonedWaitId: 0n };
      sentVersion = performance.now() < noVersionUntil ? "" : consumerVersion;
      return { ...safe, consumerVersion: sentVersion };
    },
    noteResponse(response) {
      [handsOver, keepsWaits] = [response.mayHandOver, response.mayKeepWait];
      version = response.acceptsAcks ? "at least 0.7" : "before 0.7";
    },
    noteFailure(error) {
      const mayBeOlder = version !== "before 0.7" && mayBeUnknownField(error);
      // The newest field goes first, so that the next call still has the consumer's name.
      const mayBeBefore09 = mayBeOlder && !keepsWaits;
      if (mayBeBefore09 && sentVersion !== "") noVersionUntil = performance.now() + NO_CONSUMER_VERSION_MS;
      version = mayBeBefore09 && sentVersion === "" ? "before 0.7" : "unknown";
      [handsOver, keepsWaits] = [false, false];
      return mayBeOlder;
    },
  };
}

/** Whether a call has left deliveries that another pull would get. Weir 0.6 does not say, so a full response counts. */
export function isMoreDueAfter(response: PullDeliveriesResponse, maxCount: number): boolean {
  return response.acceptsAcks ? response.moreDue : response.deliveries.length >= maxCount;
}

/** Whether a call has left deliveries that are due, even if they wait for the rate limit. With Weir 0.6, any delivery counts. */
export function hasBacklog(response: PullDeliveriesResponse): boolean {
  return response.acceptsAcks ? response.moreDue || response.rateLimited : response.deliveries.length > 0;
}

/** The expired ack ids among those that a pull has carried. Undefined if the server has ignored the acknowledgements. */
export function expiredAcksOf(response: PullDeliveriesResponse): readonly string[] | undefined {
  return response.acceptsAcks ? response.expiredAckIds : undefined;
}

/** What the server that has granted some leases can do with them. */
export interface LeaseSupport {
  /** Whether it is known to take deliveries back. */
  readonly canRelease: boolean;
  /** Whether it is known to apply the backoff of a release. */
  readonly canBackOff: boolean;
  /** If not, it would hand a postponed delivery out again at once. */
  readonly canPostpone: boolean;
}

/** The reason for refusing a postponement without `canPostpone`. */
export const POSTPONING_NEEDS_UPGRADE = "It needs Weir 0.7 or newer.";

export function leaseSupportOf({
  acceptsAcks,
  acceptsBackoff,
  mayPrefetch,
}: PullDeliveriesResponse): LeaseSupport {
  // Weir 0.6 can release too, but says so only where it allows prefetching.
  return { canRelease: acceptsAcks || mayPrefetch, canBackOff: acceptsBackoff, canPostpone: acceptsAcks };
}

/** The response to a call that ends leases. */
export interface LeaseResponse {
  readonly expiredAckIds: readonly string[];
}

/** Calls ReleaseDeliveries, with as much of the request as the server knows. A `delay` therefore needs a `dueTime` too. */
export async function sendRelease(
  service: Service,
  request: RequestOf<"releaseDeliveries">,
  options: CallOptions,
): Promise<LeaseResponse> {
  try {
    return await service.releaseDeliveries(request, options);
  } catch (error) {
    const { backoff, delay, ...older } = request;
    if ((backoff ?? delay) && mayBeUnknownField(error)) return await sendRelease(service, older, options);
    // The leases are left to expire. A nack could use up the last attempt of a delivery that no handler has seen.
    if (lacksMethod(error) && !request.dueTime) return { expiredAckIds: [] };
    throw error;
  }
}

/** Calls RejectDeliveries. A server without that method gets a nack, and retries the deliveries. */
export async function sendRejection(
  service: Service,
  request: { readonly subscription: string; readonly ackIds: string[]; readonly error: string },
  options: CallOptions,
): Promise<LeaseResponse> {
  try {
    return await service.rejectDeliveries(request, options);
  } catch (error) {
    if (!lacksMethod(error)) throw error;
    return await service.nackDeliveries(request, options);
  }
}

/** Sends a request with acknowledgements, and repeats it without `skippedAckIds` if the server rejects that field. */
export async function sendAcks<Request extends { skippedAckIds: string[] }, Response>(
  request: Request,
  send: (request: Request) => Promise<Response>,
): Promise<Response> {
  try {
    return await send(request);
  } catch (error) {
    if (request.skippedAckIds.length === 0 || !mayBeUnknownField(error)) throw error;
    return await send({ ...request, skippedAckIds: [] });
  }
}

/** Whether an older server may have rejected a field that it does not know, so that the call can succeed without the field. */
export function mayBeUnknownField(error: unknown): boolean {
  return ConnectError.from(error).code === Code.InvalidArgument;
}

function lacksMethod(error: unknown): boolean {
  return isMethodMissing(weirErrorOf(ConnectError.from(error))!);
}
