import { encodeHttpBinary } from "../../core/cloudevents/http-binary.ts";
import { encodeStructuredJson, STRUCTURED_JSON } from "../../core/cloudevents/structured-json.ts";
import { parseTimestamp } from "../../core/encoding/timestamp.ts";
import { decodeMessage } from "../cloudevents/json-event.ts";
import { type Event } from "../gen/weir/v1/event_pb.ts";
import { WebhookFormat } from "../gen/weir/v1/subscription_pb.ts";

/** The content of a webhook request, before it is signed. */
export interface WebhookRequest {
  readonly headers: Readonly<Record<string, string>>;
  readonly body: Uint8Array;
}

/** Encodes a stored event as Weir does for a webhook, with the producer's exact payload bytes and time. */
export function encodeWebhook({ cloudEvent, timeText }: Event, format: WebhookFormat): WebhookRequest {
  const event = { ...decodeMessage(cloudEvent!), time: parseTimestamp(timeText) };
  if (format === WebhookFormat.BINARY) {
    const { headers, body } = encodeHttpBinary(event);
    return { headers: Object.fromEntries(headers), body };
  }
  return {
    headers: { "content-type": STRUCTURED_JSON },
    body: encodeStructuredJson(format === WebhookFormat.THIN ? { ...event, data: undefined } : event),
  };
}
