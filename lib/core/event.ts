/**
 * A CloudEvent in Weir's canonical form: each attribute is its CloudEvents string representation, and the payload is
 * the exact bytes. `specversion` is always "1.0" and is not stored. Anything the producer did not send is undefined;
 * Weir never fills in a value.
 */
export interface CloudEvent {
  readonly id: string;
  readonly source: string;
  readonly type: string;
  readonly subject: string | undefined;
  readonly time: Timestamp | undefined;
  readonly datacontenttype: string | undefined;
  readonly dataschema: string | undefined;
  /** Extension attributes, sorted by name. */
  readonly extensions: ReadonlyMap<string, string>;
  /** Undefined if the event has no data, which differs from empty data and from the JSON value `null`. */
  readonly data: EventData | undefined;
}

/** A payload, byte for byte. */
export interface EventData {
  readonly bytes: Uint8Array;
  /** The type URL if the payload arrived as `proto_data`. `bytes` is then the serialized message. */
  readonly protoType: string | undefined;
}

/** An instant with nanosecond precision, together with its original RFC 3339 text. */
export interface Timestamp {
  readonly text: string;
  /** Whole seconds since 1970-01-01T00:00:00Z, rounded down. */
  readonly seconds: number;
  /** 0 to 999,999,999. */
  readonly nanos: number;
}

/** The position of a record in the log. */
export interface LogPosition {
  readonly topic: string;
  readonly partition: number;
  readonly offset: bigint;
}

/** An event with its ingest metadata. It becomes one record and one database row. */
export interface AcceptedEvent {
  readonly event: CloudEvent;
  /** When the server accepted it, in milliseconds since 1970. */
  readonly acceptTime: number;
  /**
   * When the age of its deliveries starts, if not at `acceptTime`: when an outbox recorded it, or its dead letter was replayed.
   * In milliseconds since 1970. The deliveries keep it, so a store need not return it.
   */
  readonly ageFrom?: number;
  /**
   * Whether its sender gave both its time and its derived key, as an export has them. An SDK fills in a new time for each retry
   * of an event with a derived key, so only the time of such a copy is compared with that of a stored event. A store need not return it.
   */
  readonly hasCopiedKey?: boolean;
  /** The subject of the sender's token. */
  readonly principal: string;
  /** The request's W3C `traceparent` and `tracestate`, if present. */
  readonly traceParent: string | undefined;
  readonly traceState: string | undefined;
}

/** An accepted event with its log position, as stored by the persist role and returned by Search. */
export interface StoredEvent extends AcceptedEvent {
  readonly position: LogPosition;
  /** When its content was erased, in milliseconds since 1970. Absent if it was not. */
  readonly eraseTime?: number;
  /** The idempotency key of an event that was erased on its way from the log. Only a hash of it is stored. */
  readonly erasedKey?: string;
  /** Set if the release that stored it did not recognise the level in its `severitytext`. See `storedSeverityOf`. */
  readonly hasNoSeverity?: true;
}

/** A stored event without its payload, as it appears in lists. */
export interface EventSummary extends Omit<StoredEvent, "event"> {
  readonly event: Omit<CloudEvent, "data">;
  /** The payload size in bytes; 0 if it is empty or absent. */
  readonly dataSize: number;
  /** OpenTelemetry severity number, 1 to 24. */
  readonly severity: number | undefined;
  readonly tags: readonly string[];
}
