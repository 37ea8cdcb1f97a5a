import { type DescMethod } from "@bufbuild/protobuf";
import { type HandlerContext, type ServiceImpl } from "@connectrpc/connect";
import { requestPath } from "#core/cloudevents/event-message.ts";
import { type Decoded } from "#core/cloudevents/attributes.ts";
import { type Violation } from "#core/reason.ts";
import { type Receipt, Stage, StageSchema } from "#gen/weir/v1/event_pb.ts";
import {
  type BatchCreateEventsResponse,
  type CreateEventResponse,
  IngestService,
} from "#gen/weir/v1/ingest_pb.ts";
import { type Admission, type Admitted, type Submission } from "./admit.ts";
import { type BatchRequest, readValidBatch } from "./batch-request.ts";
import { callerOf } from "../auth/auth.ts";
import { throwIfInvalid, toConnectError } from "../rpc/errors.ts";
import { type BatchLimits, batchSizeViolations, toBatchResponse } from "./event-results.ts";
import { keyHeaderOf, requireOwnKeys, withHeaderKey } from "./idempotency-header.ts";
import { type FromBytes } from "../rpc/fast-path.ts";
import { messageSize } from "../rpc/message-size.ts";
import { publisherOf } from "./publisher.ts";
import { waitTime } from "./receipts.ts";
import { type PublishedRecord } from "#postgres/accounting/outcomes.ts";
import { type StageWatch } from "./stage-watch.ts";
import { streamResponses } from "./stream-events.ts";
import { traceCountViolations, traceOfEvent, traceOfRequest } from "./trace-contexts.ts";
import { type Validate } from "./validate.ts";
import { fromCloudEventMessage, type Reached, readValidEvents, toReceipt } from "../rpc/mappers.ts";

/** Options of {@link createIngest}. */
export interface IngestOptions {
  readonly admission: Admission;
  readonly validate: Validate;
  readonly limits: BatchLimits;
  /** Waits until events are stored. */
  readonly stored: StageWatch<Reached, PublishedRecord>;
  /** Aborted with a SHUTTING_DOWN error when streams must stop accepting events. */
  readonly stopping: AbortSignal;
}

/** weir.v1.IngestService. */
export interface Ingest {
  readonly service: ServiceImpl<typeof IngestService>;
  /** Shortcuts for CreateEvent and BatchCreateEvents requests that contain only valid events. */
  readonly fromBytes: ReadonlyMap<DescMethod, FromBytes>;
}

/** Implements weir.v1.IngestService. */
export function createIngest({ admission, validate, limits, stored, stopping }: IngestOptions): Ingest {
  /** Waits until all accepted events reach the stage that the call asked for, if any. */
  async function waitForStage(
    admitted: readonly Admitted[],
    waitFor: Stage,
    { signal, timeoutMs }: HandlerContext,
  ): Promise<readonly Admitted[]> {
    if (waitFor !== Stage.STORED && waitFor !== Stage.FANNED_OUT) return admitted;
    const records = admitted
      .flatMap((each) => (each.ok ? [each.acceptance] : []))
      .map(({ position, acceptTime, event }) => ({ ...position, acceptTime, event }));
    const reached = (await stored.wait(records, { timeoutMs: waitTime(timeoutMs() ?? 0), signal })).values();
    return admitted.map((each) =>
      each.ok ? { ok: true, acceptance: { ...each.acceptance, reached: reached.next().value } } : each,
    );
  }

  async function createOne(
    submission: Submission,
    waitFor: Stage,
    context: HandlerContext,
  ): Promise<CreateEventResponse> {
    const admitted = await admission.admit(submission, context.signal);
    const [reached = admitted] = await waitForStage([admitted], waitFor, context);
    if (!reached.ok) throw toConnectError(reached.failure);
    const receipt = toReceipt(reached.acceptance);
    if (waitFor === Stage.FANNED_OUT) markFannedOut(receipt);
    return { $typeName: "weir.v1.CreateEventResponse", receipt };
  }

  /** Serves every BatchCreateEvents call, once it is decoded. */
  async function createBatch(
    { events, traceContexts }: BatchRequest,
    waitFor: Stage,
    context: HandlerContext,
  ): Promise<BatchCreateEventsResponse> {
    requireOwnKeys(events, keyHeaderOf(context.requestHeader));
    const sender = senderOf(context);
    const submissions = events.map((decoded, index) => ({
      ...sender,
      decoded,
      trace: traceOfEvent(traceContexts[index], sender.trace),
    }));
    const admitted = await admission.admitAll(submissions, context.signal);
    const response = toBatchResponse(await waitForStage(admitted, waitFor, context));
    if (waitFor === Stage.FANNED_OUT)
      for (const { outcome } of response.results)
        if (outcome.case === "receipt") markFannedOut(outcome.value);
    return response;
  }

  const createEventFromBytes: FromBytes = (body, context) => {
    const [decoded] = readValidEvents(body, 1) ?? [];
    return decoded && createOne(submissionOf(decoded, context), Stage.UNSPECIFIED, context);
  };

  const batchCreateEventsFromBytes: FromBytes = (body, context) => {
    // The limit applies to the size that protobuf-es would encode. That is less than twice the received size,
    // even if negative integers arrived truncated.
    const isSmall = body.length * 2 <= limits.batchBytes;
    const batch = isSmall ? readValidBatch(body, limits.batchEvents) : undefined;
    return batch && createBatch(batch, Stage.UNSPECIFIED, context);
  };

  const service: ServiceImpl<typeof IngestService> = {
    async createEvent({ event, waitFor }, context) {
      const submission = submissionOf(fromCloudEventMessage(event), context);
      const unsupported = stageViolations(waitFor);
      if (unsupported.length > 0) {
        const violations = admission.check(submission.decoded, submission.publisher);
        throwIfInvalid([
          ...violations.map((violation) => ({ ...violation, field: submission.path(violation.field) })),
          ...unsupported,
        ]);
      }
      return createOne(submission, waitFor, context);
    },

    // Most calls go to batchCreateEventsFromBytes. This gets the rest, such as JSON, gRPC, invalid events and `wait_for`.
    async batchCreateEvents({ events, waitFor, traceContexts }, context) {
      const bytes = events.reduce((sum, event) => sum + messageSize(event), 0);
      const sizeViolations = batchSizeViolations({ events: events.length, bytes }, limits, "events");
      throwIfInvalid([
        ...sizeViolations,
        ...traceCountViolations(events.length, traceContexts.length),
        ...stageViolations(waitFor),
      ]);
      return createBatch({ events: events.map(fromCloudEventMessage), traceContexts }, waitFor, context);
    },

    streamEvents(requests, context) {
      return streamResponses(requests, {
        admission,
        sender: senderOf(context),
        headers: keyHeaderOf(context.requestHeader),
        signal: context.signal,
        stopping,
      });
    },

    validateEvent: ({ event }, context) =>
      validate(submissionOf(fromCloudEventMessage(event), context), context.signal),
  };

  return {
    service,
    fromBytes: new Map<DescMethod, FromBytes>([
      [IngestService.method.createEvent, createEventFromBytes],
      [IngestService.method.batchCreateEvents, batchCreateEventsFromBytes],
    ]),
  };
}

/** The only event of a call, to which its Idempotency-Key header applies. */
function submissionOf(decoded: Decoded, context: HandlerContext): Submission {
  const arrival = withHeaderKey({ decoded, path: requestPath }, keyHeaderOf(context.requestHeader));
  return { ...senderOf(context), ...arrival };
}

function senderOf(context: HandlerContext): Omit<Submission, "decoded"> {
  const { requestHeader } = context;
  return {
    path: requestPath,
    publisher: publisherOf(callerOf(context)),
    trace: traceOfRequest((name) => requestHeader.get(name)),
    protocol: "rpc",
  };
}

/** Deliveries commit with the event's row, so a stored event is fanned out. */
function markFannedOut(receipt: Receipt): void {
  if (receipt.stage === Stage.STORED) receipt.stage = Stage.FANNED_OUT;
}

const AWAITABLE: readonly Stage[] = [Stage.UNSPECIFIED, Stage.ACCEPTED, Stage.STORED, Stage.FANNED_OUT];

function stageViolations(stage: Stage): Violation[] {
  if (AWAITABLE.includes(stage)) return [];
  const name = StageSchema.value[stage]?.name ?? String(stage);
  const description = `${name} is not supported. Omit wait_for, or use STAGE_ACCEPTED, STAGE_STORED or STAGE_FANNED_OUT. Nothing was published.`;
  return [{ field: "wait_for", reason: "STAGE_UNSUPPORTED", description }];
}
