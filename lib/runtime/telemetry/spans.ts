import { type AttemptOutcome } from "#core/deliveries/delivery.ts";
import { type Reason } from "#core/reason.ts";

// As with the instruments, the types are closed, so a misspelt attribute does not compile. Names follow OpenTelemetry's
// semantic conventions 1.45.

/** The attributes of each kind of span. */
export interface SpanAttributes {
  readonly rpc: {
    readonly "rpc.system.name": "connectrpc" | "grpc";
    readonly "rpc.method": string;
    readonly "rpc.status_code": string;
    readonly "weir.reason": Reason;
  };
  readonly http: {
    readonly "http.request.method": string;
    readonly "http.route": string;
    readonly "url.path": string;
    readonly "url.scheme": "http" | "https";
    readonly "http.response.status_code": number;
    readonly "weir.reason": Reason;
  };
  readonly relay: {
    readonly "messaging.system.name": "postgresql";
    readonly "messaging.operation.name": "process";
    readonly "messaging.operation.type": "process";
    readonly "messaging.destination.name": string;
    readonly "messaging.message.id": string;
  };
  readonly publish: {
    readonly "messaging.system.name": "kafka" | "postgresql";
    readonly "messaging.operation.name": "send";
    readonly "messaging.operation.type": "send";
    readonly "messaging.destination.name": string;
    readonly "messaging.destination.partition.id": string;
    readonly "messaging.message.body.size": number;
    readonly "kafka.offset": number;
  };
  readonly consume: {
    readonly "messaging.system.name": "kafka" | "postgresql";
    readonly "messaging.operation.name": "process";
    readonly "messaging.operation.type": "process";
    readonly "messaging.destination.name": string;
    readonly "messaging.destination.partition.id": string;
    readonly "messaging.consumer.group.name": string;
    readonly "messaging.batch.message_count": number;
    readonly "kafka.offset": number;
  };
  readonly store: {
    readonly "cloudevents.event_id": string;
    readonly "cloudevents.event_type": string;
    readonly "weir.store.outcome": "written" | "duplicate" | "conflict" | "redelivered" | "dead_lettered";
  };
  readonly transaction: {
    readonly "db.system.name": "postgresql";
    readonly "db.namespace": string;
    readonly "db.operation.name": "TRANSACTION";
    readonly "db.response.status_code": string;
  };
  readonly webhook: AttemptAttributes & {
    readonly "http.request.method": "POST";
    readonly "url.full": string;
  };
  readonly sqs: AttemptAttributes & {
    readonly "messaging.system.name": "aws.sqs";
    readonly "messaging.operation.name": "send";
    readonly "messaging.operation.type": "send";
    readonly "messaging.destination.name": string;
    readonly "aws.sqs.queue.url": string;
  };
}

/** The attributes of an attempt, whatever its destination is. */
interface AttemptAttributes {
  readonly "server.address": string;
  readonly "server.port": number;
  readonly "http.request.resend_count": number;
  readonly "http.response.status_code": number;
  readonly "cloudevents.event_id": string;
  readonly "cloudevents.event_type": string;
  readonly "weir.subscription.name": string;
  readonly "weir.delivery.name": string;
  readonly "weir.attempt.outcome": AttemptOutcome;
}

/** The documentation of a kind of span. */
export interface SpanKindOf<K extends keyof SpanAttributes> {
  readonly kind: "SERVER" | "PRODUCER" | "CONSUMER" | "CLIENT" | "INTERNAL";
  /** What the span is named after. */
  readonly name: string;
  /** What the span measures and what its parent is, for operators. */
  readonly help: string;
  /** A description of each attribute. */
  readonly attributes: Readonly<Record<keyof SpanAttributes[K], string>>;
}

const REASON = "The reason code, if the request was rejected.";

const ATTEMPT: Readonly<Record<keyof AttemptAttributes, string>> = {
  "server.address": "The destination's host.",
  "server.port": "The destination's port.",
  "http.request.resend_count":
    "The attempts that the delivery has used up before, if any. A throttled attempt or a failed probe does not count.",
  "http.response.status_code": "The status, if there was a response.",
  "cloudevents.event_id": "The event's id.",
  "cloudevents.event_type": "The event's type.",
  "weir.subscription.name": "Such as subscriptions/orders.",
  "weir.delivery.name": "The delivery, whose attempts have the error's text and the start of the response.",
  "weir.attempt.outcome": "SUCCEEDED, RETRYABLE, THROTTLED, REJECTED or GONE.",
};

/**
 * Every kind of span, in the order in which an event passes them. A failed span has the status ERROR and an error.type
 * attribute.
 */
export const SPANS: { readonly [K in keyof SpanAttributes]: SpanKindOf<K> } = {
  rpc: {
    kind: "SERVER",
    name: "the method",
    help: "One RPC call. It is a child of the request's traceparent, or starts a trace if there is none. A pull consumer's calls, which are the calls with the scope deliveries.pull, never start a trace. Health and reflection calls have no span.",
    attributes: {
      "rpc.system.name": "connectrpc, or grpc for gRPC and gRPC-Web.",
      "rpc.method": "The full name, such as weir.v1.IngestService/CreateEvent.",
      "rpc.status_code": "ok or a Connect code (not_found). gRPC calls use gRPC's spelling (NOT_FOUND).",
      "weir.reason": REASON,
    },
  },
  http: {
    kind: "SERVER",
    name: "method and route",
    help: "One request to the HTTP binding. Its parent is chosen as for rpc. Unauthenticated routes, such as /healthz and /readyz, have no span.",
    attributes: {
      "http.request.method": "Such as POST.",
      "http.route": "Such as /v1/events.",
      "url.path": "The same as http.route, because no route has a variable.",
      "url.scheme": "http or https.",
      "http.response.status_code": "The status.",
      "weir.reason": REASON,
    },
  },
  relay: {
    kind: "CONSUMER",
    name: "process and the outbox",
    help: "One attempt to relay an outbox entry, from checking it to the event log's acknowledgement. It is a child of the event's traceparent extension, and an entry without that extension has no span. Its error.type is rejected if the event is at fault, and otherwise not_acknowledged.",
    attributes: {
      "messaging.system.name": "postgresql.",
      "messaging.operation.name": "process.",
      "messaging.operation.type": "process.",
      "messaging.destination.name": "The outbox, such as outboxes/shop.",
      "messaging.message.id": "The entry, such as outboxes/shop/entries/42.",
    },
  },
  publish: {
    kind: "PRODUCER",
    name: "send and the topic",
    help: "One record, from being queued to being acknowledged by the event log. It is a child of the context that was sent with its event, or else of the request's or the relay's span, or of the batch's span for a dead letter. If its event has a context of its own, it links to the request's span. The record's traceparent and the row's trace_parent refer to this span.",
    attributes: {
      "messaging.system.name": "The event log: kafka or postgresql.",
      "messaging.operation.name": "send.",
      "messaging.operation.type": "send.",
      "messaging.destination.name": "The topic.",
      "messaging.destination.partition.id": "The partition.",
      "messaging.message.body.size": "The size of the record's value in bytes.",
      "kafka.offset": "The offset, once it is acknowledged.",
    },
  },
  consume: {
    kind: "CONSUMER",
    name: "process and the topic",
    help: "One batch of a partition, until it is durable. It links to the span of every sampled record in the batch, and is not recorded if there is none. If all records belong to one trace, it is a child of the first record's span. Otherwise it starts a new trace.",
    attributes: {
      "messaging.system.name": "The event log: kafka or postgresql.",
      "messaging.operation.name": "process.",
      "messaging.operation.type": "process.",
      "messaging.destination.name": "The topic.",
      "messaging.destination.partition.id": "The partition.",
      "messaging.consumer.group.name": "The consumer group.",
      "messaging.batch.message_count": "Records in the batch.",
      "kafka.offset": "The first record's offset.",
    },
  },
  store: {
    kind: "INTERNAL",
    name: "store and the topic",
    help: "One attempt to store an event, from the start of its batch until its outcome is committed. It is a child of the event's publish span, whatever else is in the batch. A conflict or a dead letter is an error. Only the first 500 sampled events of a batch have this span.",
    attributes: {
      "cloudevents.event_id": "The event's id, if its record can be decoded.",
      "cloudevents.event_type": "The event's type, if its record can be decoded.",
      "weir.store.outcome":
        "written, duplicate, conflict, redelivered or dead_lettered, as in weir.persist.records. A failed attempt has no outcome.",
    },
  },
  transaction: {
    kind: "CLIENT",
    name: "TRANSACTION and the database",
    help: "One transaction, from waiting for a connection to the response to COMMIT. It is a child of the batch's span.",
    attributes: {
      "db.system.name": "postgresql.",
      "db.namespace": "The database.",
      "db.operation.name": "TRANSACTION.",
      "db.response.status_code": "The SQLSTATE, if PostgreSQL returned an error.",
    },
  },
  webhook: {
    kind: "CLIENT",
    name: "the method",
    help: "One attempt of a delivery, including any wait for an OAuth token. It is a child of the event's publish span. Its error.type is the status if that is not 2xx, timeout, no_response, or invalid_event if no request can be made of the event.",
    attributes: {
      "http.request.method": "POST.",
      "url.full": "Only the URL's origin, because its path or query can be a credential.",
      ...ATTEMPT,
    },
  },
  sqs: {
    kind: "PRODUCER",
    name: "send and the queue",
    help: "One attempt of a delivery to Amazon SQS. Its parent and error.type are as for webhook, with invalid_response for a 2xx response that does not confirm the message.",
    attributes: {
      "messaging.system.name": "aws.sqs.",
      "messaging.operation.name": "send.",
      "messaging.operation.type": "send.",
      "messaging.destination.name": "The queue's name.",
      "aws.sqs.queue.url": "The queue's URL.",
      ...ATTEMPT,
    },
  },
};
