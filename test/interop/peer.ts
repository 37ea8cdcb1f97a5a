import { type RecordMessage } from "#core/cloudevents/kafka-binary.ts";

/** A binding and content mode. Not every SDK supports all of them. */
export type Mode =
  | "HTTP binary"
  | "HTTP structured JSON"
  | "HTTP structured protobuf"
  | "HTTP batch JSON"
  | "Kafka binary"
  | "Kafka structured JSON"
  | "Kafka structured protobuf";

/** A payload as an application would hold it. */
export type PeerData =
  | { readonly text: string }
  | { readonly json: Readonly<Record<string, unknown>> }
  | { readonly base64: string };

/**
 * An event to pass to an SDK. The extensions bytes, link, reference and instant hold canonical strings. An SDK with
 * typed extensions receives them as bytes, a URI, a URI-reference and a time.
 */
export interface PeerEvent {
  readonly attributes: Readonly<Record<string, string | number | boolean>>;
  /** null means no data. */
  readonly data: PeerData | null;
}

/** The events of one message: several for a batch, otherwise one. */
export interface Sending {
  readonly mode: Mode;
  readonly events: readonly PeerEvent[];
}

/** The result of sending: an HTTP response, a record to publish, or the SDK's error. */
export type Sent =
  | { readonly status: number; readonly body: string }
  | { readonly record: RecordMessage & { readonly key: Uint8Array | null } }
  | { readonly error: string };

/** A message with one event or a batch. Header values are bytes, also for HTTP. */
export interface Message {
  readonly binding: "http" | "kafka";
  readonly headers: RecordMessage["headers"];
  /** null over HTTP. */
  readonly key: Uint8Array | null;
  /** On Kafka, null is a tombstone. */
  readonly body: Uint8Array | null;
}

/** The events that an SDK read from a message, with string attributes, or its error. */
export type Read = { readonly events: readonly PeerEvent[] } | { readonly error: string };

/** The server to send to. */
export interface Destination {
  readonly baseUrl: string;
  readonly token: string;
}

/** Another project's CloudEvents SDK. */
export interface Peer {
  /** Sends the messages in order and returns a result for each. Kafka messages are returned as records to publish. */
  send(sendings: readonly Sending[], destination: Destination): Promise<readonly Sent[]>;
  /** Reads the messages and returns a result for each, in order. */
  read(messages: readonly Message[]): Promise<readonly Read[]>;
}
