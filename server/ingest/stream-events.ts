import { type MessageInitShape } from "@bufbuild/protobuf";
import { Code } from "@connectrpc/connect";
import { type HttpHeaders } from "#core/cloudevents/http-binary.ts";
import { type StreamEventsRequest, type StreamEventsResponseSchema } from "#gen/weir/v1/ingest_pb.ts";
import { type Admission, type Submission } from "./admit.ts";
import { abortableItems } from "../http/deadlines.ts";
import { toConnectError } from "../rpc/errors.ts";
import { toOutcome } from "./event-results.ts";
import { requireOwnKeys } from "./idempotency-header.ts";
import { fromCloudEventMessage } from "../rpc/mappers.ts";
import { traceOfEvent } from "./trace-contexts.ts";

/** The most events of one stream that can be awaiting a response. */
export const STREAM_WINDOW = 256;

/** Options of {@link streamResponses}. */
export interface EventStreamOptions {
  readonly admission: Admission;
  /** What all events of the stream have in common. */
  readonly sender: Omit<Submission, "decoded">;
  /** The call's Idempotency-Key header, if it has one. */
  readonly headers: HttpHeaders;
  /** Aborted when the call ends for any reason. */
  readonly signal: AbortSignal;
  /** Aborted with a SHUTTING_DOWN error when no more events may be accepted. */
  readonly stopping: AbortSignal;
}

/**
 * Yields the responses to a stream of events in completion order. Credit returns with each response, so a client that
 * does not read gets none, and at most STREAM_WINDOW responses are buffered for it.
 *
 * Ends when the client has finished sending and every event has its response. After a protocol violation or `stopping`,
 * no more events are accepted, and the error is thrown after the pending responses.
 */
export async function* streamResponses(
  requests: AsyncIterable<StreamEventsRequest>,
  { admission, sender, headers, signal, stopping }: EventStreamOptions,
): AsyncGenerator<MessageInitShape<typeof StreamEventsResponseSchema>> {
  const responses: MessageInitShape<typeof StreamEventsResponseSchema>[] = [];
  let credit = STREAM_WINDOW;
  let pending = 0;
  let isReading = true;
  let failure: unknown;
  let change = Promise.withResolvers<void>();
  const changed = (): void => {
    change.resolve();
    change = Promise.withResolvers();
  };
  const failed = (error: unknown): void => {
    failure ??= error;
  };

  const read = async (): Promise<void> => {
    let last = 0n;
    const ended = AbortSignal.any([signal, stopping]);
    for await (const { sequence, event, traceContext } of abortableItems(requests, ended)) {
      if (sequence <= last) throw invalidSequence(sequence, last);
      if (credit === 0) throw creditExceeded(sequence);
      last = sequence;
      credit -= 1;
      const trace = traceOfEvent(traceContext, sender.trace);
      const submission = { ...sender, trace, decoded: fromCloudEventMessage(event) };
      requireOwnKeys([submission.decoded], headers, sequence);
      const { admitted } = await admission.enqueue(submission, signal);
      pending += 1;
      void admitted
        .then((value) => void responses.push({ sequence, outcome: toOutcome(value), credit: 1 }), failed)
        .finally(() => {
          pending -= 1;
          changed();
        });
    }
  };
  void read()
    .catch(failed)
    .finally(() => {
      isReading = false;
      changed();
    });

  yield { credit };
  while (isReading || pending > 0 || responses.length > 0) {
    const response = responses.shift();
    if (response === undefined) {
      await change.promise;
      continue;
    }
    credit += 1;
    yield response;
  }
  if (failure !== undefined) throw failure;
}

function invalidSequence(sequence: bigint, last: bigint): Error {
  return toConnectError({
    code: Code.InvalidArgument,
    reason: "INVALID_SEQUENCE",
    message: `Sequence ${String(sequence)} is not greater than ${String(last)}. Sequences must be positive and increasing. This event and all later ones were not accepted.`,
    metadata: { sequence: String(sequence), last: String(last) },
  });
}

function creditExceeded(sequence: bigint): Error {
  return toConnectError({
    code: Code.ResourceExhausted,
    reason: "CREDIT_EXCEEDED",
    message: `Event ${String(sequence)} was sent without credit. Track the credit in each response. This event and all later ones were not accepted.`,
    metadata: { sequence: String(sequence), window: String(STREAM_WINDOW) },
  });
}
