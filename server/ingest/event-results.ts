import { type Violation } from "#core/reason.ts";
import { type BatchCreateEventsResponse, type EventResult } from "#gen/weir/v1/ingest_pb.ts";
import { type Admitted } from "./admit.ts";
import { toStatus } from "../rpc/errors.ts";
import { toReceipt } from "../rpc/mappers.ts";

/** An event's outcome as the `outcome` oneof of a response. */
export function toOutcome(admitted: Admitted): Exclude<EventResult["outcome"], { case: undefined }> {
  return admitted.ok
    ? { case: "receipt", value: toReceipt(admitted.acceptance) }
    : { case: "error", value: toStatus(admitted.failure) };
}

/** An event's result in the response to a batch. */
export function toEventResult(admitted: Admitted): EventResult {
  return { $typeName: "weir.v1.EventResult", outcome: toOutcome(admitted) };
}

/** The response to a batch: one result per index. */
export function toBatchResponse(admitted: readonly Admitted[]): BatchCreateEventsResponse {
  return { $typeName: "weir.v1.BatchCreateEventsResponse", results: admitted.map(toEventResult) };
}

/** The limits of a batch. */
export interface BatchLimits {
  /** The most events. */
  readonly batchEvents: number;
  /** The most bytes: of the events in protobuf for RPC, of the body for HTTP. */
  readonly batchBytes: number;
}

/**
 * Checks a batch's size before any event is validated: INVALID_REQUEST if it is empty, TOO_LARGE if it exceeds a limit.
 *
 * @param field the path of the field that holds the events.
 */
export function batchSizeViolations(
  size: { readonly events?: number; readonly bytes?: number },
  limits: BatchLimits,
  field: string,
): Violation[] {
  if (size.events === 0) {
    const description = "The batch is empty. Send at least one event.";
    return [{ field, reason: "INVALID_REQUEST", description }];
  }
  return [
    tooLarge(size.events, limits.batchEvents, "events", field),
    tooLarge(size.bytes, limits.batchBytes, "bytes", field),
  ].filter((each) => each !== undefined);
}

function tooLarge(actual = 0, limit: number, unit: "events" | "bytes", field: string): Violation | undefined {
  if (actual <= limit) return undefined;
  return {
    field,
    reason: "TOO_LARGE",
    description: `The batch has ${String(actual)} ${unit}, and the limit is ${String(limit)}. Nothing was published.`,
    metadata: { limit: String(limit), actual: String(actual), unit },
  };
}
