import { durationFromMs, timestampFromDate } from "@bufbuild/protobuf/wkt";
import { type CallOptions, type Client, Code, ConnectError } from "@connectrpc/connect";
import { type DeliveryService } from "../../gen/weir/v1/delivery_pb.ts";
import { describeError } from "../describe-error.ts";
import { PostponeDelivery, RejectDelivery, RetryDelivery } from "../errors.ts";

/** How long Weir keeps a delivery back that this consumer could not begin. */
const BACKOFF_MS = 5_000;

/** The response to a call that ends leases. */
export interface LeaseResponse {
  readonly expiredAckIds: readonly string[];
}

/** The calls that end leases without acknowledging them. */
export interface LeaseCalls {
  /** Gives deliveries back without using an attempt. */
  release(ackIds: string[], options: CallOptions): Promise<LeaseResponse>;
  /** Like `release`, but other deliveries go first for `delayMs`, by default a few seconds. */
  backOff(ackIds: string[], options: CallOptions, delayMs?: number): Promise<LeaseResponse>;
  /** Records a failed attempt or a rejection, depending on what the handler threw. */
  fail(ackIds: string[], thrown: unknown, options: CallOptions): Promise<LeaseResponse>;
  /** Resolves with the reason if Weir refuses, which must not stop the consumer as other permanent errors do. */
  postpone(
    ackIds: string[],
    when: Pick<PostponeDelivery, "until" | "delayMs">,
    options: CallOptions,
  ): Promise<LeaseResponse | string>;
}

export function createLeaseCalls(service: Client<typeof DeliveryService>, subscription: string): LeaseCalls {
  return {
    release: (ackIds, options) => service.releaseDeliveries({ subscription, ackIds }, options),

    backOff: (ackIds, options, delayMs = BACKOFF_MS) =>
      service.releaseDeliveries({ subscription, ackIds, backoff: durationFromMs(delayMs) }, options),

    async fail(ackIds, thrown, options) {
      const request = { subscription, ackIds, error: describeError(thrown) };
      if (thrown instanceof RejectDelivery) return await service.rejectDeliveries(request, options);
      const delayMs = thrown instanceof RetryDelivery ? thrown.delayMs : undefined;
      return await service.nackDeliveries({ ...request, ...delayOf(delayMs) }, options);
    },

    async postpone(ackIds, { until, delayMs }, options) {
      try {
        const when = delayMs === undefined ? { dueTime: timestampFromDate(until) } : delayOf(delayMs);
        return await service.releaseDeliveries({ subscription, ackIds, ...when }, options);
      } catch (error) {
        const { code, rawMessage } = ConnectError.from(error);
        if (code === Code.InvalidArgument || code === Code.FailedPrecondition) return rawMessage;
        throw error;
      }
    },
  };
}

/** Returns a text that is equal for two errors if one call can report both. */
export function failureKey(thrown: unknown): string {
  if (thrown instanceof PostponeDelivery) return `postpone ${thrown.delayMs ?? thrown.until.toISOString()}`;
  const delayMs = thrown instanceof RetryDelivery ? thrown.delayMs : undefined;
  return `${thrown instanceof RejectDelivery ? "reject" : "nack"} ${delayMs} ${describeError(thrown)}`;
}

function delayOf(delayMs: number | undefined): { delay?: ReturnType<typeof durationFromMs> } {
  return delayMs === undefined ? {} : { delay: durationFromMs(Math.ceil(delayMs)) };
}
