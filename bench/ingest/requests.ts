import { createHmac } from "node:crypto";

import { create, toBinary } from "@bufbuild/protobuf";

import { type CloudEvent, CloudEventSchema } from "#gen/io/cloudevents/v1/cloudevents_pb.ts";
import { BatchCreateEventsRequestSchema, CreateEventRequestSchema } from "#gen/weir/v1/ingest_pb.ts";

import { cloudEvent } from "../../sdk/index.ts";

/** The size of an event as a protobuf message. */
export const EVENT_BYTES = 600;

/** Creates events of EVENT_BYTES with the current time, spread over 100 keys. */
export function sampleEvents(count: number): CloudEvent[] {
  return Array.from({ length: count }, (_, index) => {
    const event = (padding: string): CloudEvent =>
      cloudEvent({
        id: `bench-${String(index).padStart(8, "0")}`,
        source: `/bench/source-${String(index % 100).padStart(2, "0")}`,
        type: "com.example.order.placed",
        time: new Date(),
        datacontenttype: "application/json",
        data: JSON.stringify({ order: index + 100_000, currency: "EUR", total: 4_999, note: padding }),
      });
    const spare = EVENT_BYTES - toBinary(CloudEventSchema, event("")).byteLength;
    return event("x".repeat(spare));
  });
}

/** The parts of an HTTP request. */
export interface RequestParts {
  readonly path: string;
  readonly token?: string;
  readonly contentType: string;
  readonly body: Uint8Array;
  /** More header lines. */
  readonly headers?: readonly string[];
}

/** Encodes an HTTP/1.1 request in base64, for the load generator. */
export function requestBytes({ path, token, contentType, body, headers = [] }: RequestParts): string {
  const lines = [
    `POST ${path} HTTP/1.1`,
    "host: 127.0.0.1",
    ...(token === undefined ? [] : [`authorization: Bearer ${token}`]),
    `content-type: ${contentType}`,
    `content-length: ${body.byteLength}`,
    ...headers,
  ];
  return Buffer.concat([Buffer.from(`${lines.join("\r\n")}\r\n\r\n`), body]).toString("base64");
}

/** A Connect CreateEvent request in protobuf. */
export function unaryRequest(token: string, headers: readonly string[] = []): string {
  const [event] = sampleEvents(1);
  const body = toBinary(CreateEventRequestSchema, create(CreateEventRequestSchema, { event: event! }));
  return requestBytes({
    path: "/weir.v1.IngestService/CreateEvent",
    token,
    contentType: "application/proto",
    body,
    headers,
  });
}

/** A Connect BatchCreateEvents request in protobuf. */
export function batchRequest(token: string, count: number): string {
  const message = create(BatchCreateEventsRequestSchema, { events: sampleEvents(count) });
  return requestBytes({
    path: "/weir.v1.IngestService/BatchCreateEvents",
    token,
    contentType: "application/proto",
    body: toBinary(BatchCreateEventsRequestSchema, message),
  });
}

function jsonBody(): Buffer {
  const [event] = sampleEvents(1);
  const data = event!.data.case === "textData" ? event!.data.value : "null";
  const { id, source, type } = event!;
  const attributes = {
    specversion: "1.0",
    id,
    source,
    type,
    time: new Date().toISOString(),
    datacontenttype: "application/json",
  };
  return Buffer.from(`${JSON.stringify(attributes).slice(0, -1)},"data":${data}}`);
}

/** An HTTP binding request in structured mode, as JSON. */
export function jsonRequest(token: string): string {
  return requestBytes({
    path: "/v1/events",
    token,
    contentType: "application/cloudevents+json",
    body: jsonBody(),
  });
}

/** A request from Stripe to a source, with a body of the same size as {@link jsonRequest}'s. Its signature lasts five minutes. */
export function stripeRequest(sourceId: string, secret: string): string {
  const seconds = Math.floor(Date.now() / 1000);
  const event = (padding: string): string =>
    JSON.stringify({
      id: "evt_bench_00000000",
      object: "event",
      type: "invoice.paid",
      created: seconds,
      data: { object: { id: "in_bench_00000000", currency: "eur", total: 4_999, description: padding } },
    });
  const body = event("x".repeat(jsonBody().byteLength - event("").length));
  const signature = createHmac("sha256", secret).update(`${seconds}.${body}`).digest("hex");
  return requestBytes({
    path: `/v1/inbound/${sourceId}`,
    contentType: "application/json; charset=utf-8",
    body: Buffer.from(body),
    headers: [`stripe-signature: t=${seconds},v1=${signature}`],
  });
}

/** An HTTP binding request in structured mode, as protobuf. */
export function protobufRequest(token: string): string {
  const [event] = sampleEvents(1);
  return requestBytes({
    path: "/v1/events",
    token,
    contentType: "application/cloudevents+protobuf",
    body: toBinary(CloudEventSchema, event!),
  });
}
