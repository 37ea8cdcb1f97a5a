import { create, type DescMethod, toBinary } from "@bufbuild/protobuf";
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import { Code, ConnectError } from "@connectrpc/connect";
import { checkDecoded, type Limits } from "../../lib/core/cloudevents/admission.ts";
import { requestPath } from "../../lib/core/cloudevents/event-message.ts";
import { decodeStructuredProtobuf } from "../../lib/core/cloudevents/structured-protobuf.ts";
import { partitionKey } from "../../lib/core/partition-key.ts";
import { type Violation } from "../../lib/core/reason.ts";
import { summarizeViolations } from "../../lib/core/violations.ts";
import { checkKeys } from "../checks.ts";
import { createWeirClient, type WeirClient } from "../client.ts";
import { type PlainEvent, toPlainReceipt, typeUrlOf } from "../cloudevents/plain-event.ts";
import type { TypedEvent } from "../cloudevents/typed-event.ts";
import { BadRequestSchema, ErrorInfoSchema } from "../gen/google/rpc/error_details_pb.ts";
import { type CloudEvent, CloudEventSchema } from "../gen/io/cloudevents/v1/cloudevents_pb.ts";
import { type Receipt, ReceiptSchema, Stage } from "../gen/weir/v1/event_pb.ts";
import { CreateEventResponseSchema, IngestService } from "../gen/weir/v1/ingest_pb.ts";
import type { LoggerOptions } from "../logger.ts";
import { readLimits } from "../outbox/checker.ts";
import { weirErrorOf } from "../rpc/error.ts";
import { normalizeRequest } from "../rpc/request.ts";
import { checkWellFormed } from "../rpc/transport.ts";
import { parseData } from "../schemas/data.ts";
import type { SchemaOptions } from "../schemas/schema.ts";
import { plainEventOf } from "../webhook/content.ts";
import { PublishError } from "./publish-error.ts";
import type { Publisher, PublisherOptions } from "./publisher.ts";
import { fromPublishedEvent, PUBLISHER_KEYS, toMessage } from "./publisher-input.ts";

/** A client for unit tests. */
export interface TestClient<Events = unknown> extends WeirClient<Events> {
  /**
   * The accepted events in call order, as a consumer would get them. It includes duplicates, which Weir would store
   * once.
   */
  readonly published: readonly TypedEvent<Events, PlainEvent>[];
}

/** Options of {@link createTestClient}. */
export interface TestClientOptions extends LoggerOptions {
  /** Your server's event limits, if they differ from the defaults. */
  readonly limits?: Partial<Limits> | undefined;
}

/**
 * Creates a client that sends nothing. `publish`, publishers and `ingest.createEvent` check an event as the server does,
 * and add it to `published` before they return. They use no timers. Every other call fails with UNIMPLEMENTED.
 *
 * @example
 * ```ts
 * const weir = createTestClient<Events>();
 * await placeOrder(weir, { amount: 120 });
 * expect(weir.published).toMatchObject([{ type: "com.acme.order.placed", data: { amount: 120 } }]);
 * ```
 */
export function createTestClient<Events = unknown>(
  options?: TestClientOptions & SchemaOptions<Events>,
): TestClient<Events>;
/** Without `Events`, `type` and `data` are not checked. */
export function createTestClient(options?: TestClientOptions): TestClient;
export function createTestClient(options: TestClientOptions & SchemaOptions = {}): TestClient {
  const limits = readLimits(options);
  const published: PlainEvent[] = [];

  const accept = (message: CloudEvent): Receipt => {
    checkWellFormed(message);
    const now = Date.now();
    const decoded = decodeStructuredProtobuf(toBinary(CloudEventSchema, message));
    const [violation, ...further] = checkDecoded(decoded, now, limits);
    if (violation !== undefined || !decoded.ok) throw rejection([violation!, ...further]);
    const event = { ...plainEventOf(decoded.value), receiveTime: new Date(now).toISOString() };
    published.push(parseData(event, options, typeUrlOf(message)));
    return create(ReceiptSchema, {
      name: event.name,
      partitionKey: partitionKey(decoded.value),
      position: { topic: "test", offset: BigInt(published.length - 1) },
      acceptTime: timestampFromMs(now),
      stage: Stage.ACCEPTED,
    });
  };

  const client = createWeirClient({
    transport: { unary: unsupported, stream: unsupported },
    timeoutMs: 0,
    logger: options.logger,
  });
  return {
    ...client,
    published,
    publisher: (publisherOptions) => createImmediatePublisher(accept, publisherOptions, options),
    async publish(event, publishOptions = {}) {
      checkKeys(publishOptions, ["signal"]);
      return await createImmediatePublisher(accept).publish(
        fromPublishedEvent(event, options),
        publishOptions,
      );
    },
    ingest: {
      ...client.ingest,
      async createEvent(request) {
        const { event, waitFor } = normalizeRequest(IngestService.method.createEvent.input, request);
        const receipt = {
          ...accept(create(CloudEventSchema, event)),
          stage: waitFor || Stage.ACCEPTED,
        };
        return create(CreateEventResponseSchema, { receipt });
      },
    },
  };
}

/** The real publisher would wait for a fake timer, or time out when a test advances the clock. */
function createImmediatePublisher(
  accept: (event: CloudEvent) => Receipt,
  options: PublisherOptions = {},
  clientOptions: SchemaOptions = {},
): Publisher {
  checkKeys(options, PUBLISHER_KEYS);
  const { onRefused, signal: stop } = options;
  let isClosed = false;
  const close = async (): Promise<void> => void (isClosed = true);
  const publish: Publisher["publish"] = async (given, { signal } = {}) => {
    const event = toMessage(given, clientOptions);
    if (event instanceof PublishError) throw event;
    const outcome = "refused";
    if (signal?.aborted || stop?.aborted)
      throw new PublishError(event, { reason: "CANCELLED", outcome, text: "the signal was already aborted" });
    if (isClosed)
      throw new PublishError(event, { reason: "CLOSED", outcome, text: "the publisher is closed" });
    try {
      return toPlainReceipt(accept(event));
    } catch (error) {
      const answer = weirErrorOf(error);
      const text = answer?.message ?? String(error);
      throw new PublishError(event, {
        reason: answer?.reason ?? "INVALID_ATTRIBUTES",
        outcome,
        text,
        answer,
      });
    }
  };
  return {
    publish(event, publishOptions) {
      checkKeys(publishOptions ?? {}, ["signal"]);
      const receipt = publish(event, publishOptions);
      if (onRefused !== undefined) receipt.catch(onRefused);
      return receipt;
    },
    ready: () => Promise.resolve(),
    flush: () => Promise.resolve(),
    close,
    [Symbol.asyncDispose]: close,
    buffered: { events: 0, bytes: 0 },
  };
}

function rejection(found: readonly [Violation, ...Violation[]]): ConnectError {
  const { reason, message, metadata, violations } = summarizeViolations(found, requestPath);
  const code = reason === "TIME_OUT_OF_WINDOW" ? Code.OutOfRange : Code.InvalidArgument;
  return new ConnectError(message, code, undefined, [
    { desc: ErrorInfoSchema, value: { reason, domain: "weir", metadata } },
    { desc: BadRequestSchema, value: { fieldViolations: violations } },
  ]);
}

function unsupported({ name }: DescMethod): Promise<never> {
  const message = `The test client supports only publish, publisher and ingest.createEvent. To test ${name}, use a real Weir, or createWeirClient with the option transport.`;
  return Promise.reject(new ConnectError(message, Code.Unimplemented));
}
