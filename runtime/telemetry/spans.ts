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
  readonly transaction: {
    readonly "db.system.name": "postgresql";
    readonly "db.namespace": string;
    readonly "db.operation.name": "TRANSACTION";
    readonly "db.response.status_code": string;
  };
}

/** The documentation of a kind of span. */
export interface SpanKindOf<K extends keyof SpanAttributes> {
  readonly kind: "SERVER" | "PRODUCER" | "CONSUMER" | "CLIENT";
  /** What the span is named after. */
  readonly name: string;
  /** What the span measures and what its parent is, for operators. */
  readonly help: string;
  /** A description of each attribute. */
  readonly attributes: Readonly<Record<keyof SpanAttributes[K], string>>;
}

const REASON = "The reason code, if the request was rejected.";

/**
 * Every kind of span, in the order in which an event passes them. A failed span has the status ERROR and an error.type
 * attribute.
 */
export const SPANS: { readonly [K in keyof SpanAttributes]: SpanKindOf<K> } = {
  rpc: {
    kind: "SERVER",
    name: "the method",
    help: "One RPC call. It is a child of the request's traceparent, or starts a trace if there is none. Health and reflection calls have no span.",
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
    help: "One request to the HTTP binding. Its parent is chosen as for rpc. Unauthenticated routes (/healthz, /readyz, /metrics) have no span.",
    attributes: {
      "http.request.method": "Such as POST.",
      "http.route": "Such as /v1/events.",
      "url.path": "The same as http.route, because no route has a variable.",
      "url.scheme": "http or https.",
      "http.response.status_code": "The status.",
      "weir.reason": REASON,
    },
  },
  publish: {
    kind: "PRODUCER",
    name: "send and the topic",
    help: "One record, from being queued to being acknowledged by the event log. It is a child of the request's span, or of the batch's span for a dead letter. The record's traceparent and the row's trace_parent refer to this span.",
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
};
