import { toJsonString } from "@bufbuild/protobuf";

import { CloudEventSchema } from "#gen/io/cloudevents/v1/cloudevents_pb.ts";
import { type Event, formatCloudEvent } from "#sdk/index.ts";
import { shellQuote } from "#frontend/shell.ts";

/** A curl command that sends the event. It refers to $TOKEN and never contains the token. */
export function curlCommand(event: Event, apiUrl: string): string {
  return [
    `curl ${shellQuote(`${apiUrl}/v1/events`)}`,
    '-H "Authorization: Bearer $TOKEN"',
    "-H 'Content-Type: application/cloudevents+json'",
    `--data-raw ${shellQuote(formatCloudEvent(event))}`,
  ].join(" \\\n  ");
}

/** A buf curl command that sends the event. It throws for a protobuf payload, whose type is unknown here. */
export function bufCurlCommand(event: Event, apiUrl: string): string {
  return [
    apiUrl.startsWith("http:") ? "buf curl --http2-prior-knowledge" : "buf curl",
    '-H "Authorization: Bearer $TOKEN"',
    `-d ${shellQuote(`{"event":${toJsonString(CloudEventSchema, event.cloudEvent!)}}`)}`,
    shellQuote(`${apiUrl}/weir.v1.IngestService/CreateEvent`),
  ].join(" \\\n  ");
}
