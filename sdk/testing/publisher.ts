import { create } from "@bufbuild/protobuf";
import { anyPack, durationFromMs } from "@bufbuild/protobuf/wkt";
import { Code, ConnectError, createClient, createRouterTransport } from "@connectrpc/connect";
import { cloudEvent, type CloudEventInit } from "../cloudevents/cloud-event.ts";
import { ErrorInfoSchema, RetryInfoSchema } from "../gen/google/rpc/error_details_pb.ts";
import { type Status, StatusSchema } from "../gen/google/rpc/status_pb.ts";
import { type CloudEvent } from "../gen/io/cloudevents/v1/cloudevents_pb.ts";
import { IngestService } from "../gen/weir/v1/ingest_pb.ts";
import { PublishError } from "../ingest/publish-error.ts";
import { createPublisher, type Publisher, type PublisherOptions } from "../ingest/publisher.ts";

// Test fixtures: a publisher on a scripted transport, which can produce any response. test/sdk/ uses a real server.

/** The result for one event: a receipt or an error. */
export type Result = "receipt" | Status;
/** Returns a result for each event in a call, or throws to fail the whole call. */
export type Responder = (ids: readonly string[], call: number) => Promise<Result[]> | Result[];

export const accept: Responder = (ids) => ids.map(() => "receipt");
export const hang: Responder = () => new Promise(() => {});

export function status(code: Code, reason: string, retryMs?: number): Status {
  const info = anyPack(ErrorInfoSchema, create(ErrorInfoSchema, { reason, domain: "weir" }));
  const retryDelay = retryMs === undefined ? undefined : durationFromMs(retryMs);
  const retry = retryDelay && anyPack(RetryInfoSchema, create(RetryInfoSchema, { retryDelay }));
  return create(StatusSchema, { code, message: `it is ${reason}`, details: retry ? [info, retry] : [info] });
}

export const INVALID: Status = status(Code.InvalidArgument, "INVALID_ATTRIBUTES");
export const UNAVAILABLE: Status = status(Code.Unavailable, "PRODUCER_UNAVAILABLE", 1);
export const UNKNOWN: Status = status(Code.Unavailable, "PUBLISH_OUTCOME_UNKNOWN", 1);

export function failure(code: Code, reason: string, metadata: Record<string, string> = {}): ConnectError {
  const value = { reason, domain: "weir", metadata };
  return new ConnectError(`it is ${reason}`, code, undefined, [{ desc: ErrorInfoSchema, value }]);
}

export interface TestPublisher {
  readonly publisher: Publisher;
  /** The ids of each call. */
  readonly calls: string[][];
  /** The ids that got a receipt, in that order. */
  readonly log: string[];
}

export function createTestPublisher(
  respond: Responder,
  options?: PublisherOptions,
  hasFreshTokens?: boolean,
): TestPublisher {
  const [calls, log]: [string[][], string[]] = [[], []];
  const transport = createRouterTransport(({ rpc }) => {
    rpc(IngestService.method.batchCreateEvents, async ({ events }) => {
      const ids = events.map(({ id }) => id);
      calls.push(ids);
      const eventResults = await respond(ids, calls.length);
      return {
        results: eventResults.map((result, index) => {
          if (result !== "receipt") return { outcome: { case: "error" as const, value: result } };
          log.push(ids[index]!);
          return { outcome: { case: "receipt" as const, value: { name: ids[index]! } } };
        }),
      };
    });
  });
  const ingest = createClient(IngestService, transport);
  return {
    publisher: createPublisher(ingest, options, { token: hasFreshTokens ? () => "t" : "t" }),
    calls,
    log,
  };
}

export function event(id: number | string, init: Partial<CloudEventInit> = {}): CloudEvent {
  return cloudEvent({ id: String(id), source: "/s", type: "t", time: "2026-11-01T09:30:00Z", ...init });
}

export const numbers = (count: number): number[] => Array.from({ length: count }, (_, index) => index);

/** Summarizes a publish: the receipt's name, or the error's outcome and reason. */
export async function outcome(receipt: Promise<{ readonly name: string }>): Promise<string> {
  try {
    return (await receipt).name;
  } catch (error) {
    if (!(error instanceof PublishError)) throw error;
    return `${error.outcome} ${error.reason}`;
  }
}

export const outcomes = (receipts: readonly Promise<{ readonly name: string }>[]): Promise<string[]> =>
  Promise.all(receipts.map(outcome));

/** A retryable failure with a retry delay. */
export function failureWithRetry(retryMs = 1): ConnectError {
  const error = failure(Code.Unavailable, "PRODUCER_UNAVAILABLE");
  error.details.push({ desc: RetryInfoSchema, value: { retryDelay: durationFromMs(retryMs) } });
  return error;
}
