import { type CloudEvent, dataOf, type Event, formatCloudEvent, parseCloudEvent } from "../../sdk/index.ts";
import { escapeControls } from "./control-characters.ts";

/** Formats an event as one line of CloudEvents JSON, with its time as the producer wrote it. */
export function toJsonLine(event: Event): string {
  return event.cloudEvent === undefined ? "" : `${toJson(event, event.cloudEvent)}\n`;
}

function toJson(event: Event, cloudEvent: CloudEvent): string {
  const plain = formatCloudEvent(event);
  const json = escapeControls(plain);
  if (json === plain) return json;
  const payloadOf = (each?: CloudEvent): Buffer => Buffer.from(dataOf(each) ?? []);
  const data = payloadOf(cloudEvent);
  if (data.equals(payloadOf(parseCloudEvent(json).event))) return json;
  // Escaping would change the bytes of a JSON payload.
  const head = formatCloudEvent({ ...event, cloudEvent: { ...cloudEvent, data: { case: undefined } } });
  return `${head.slice(0, -1)},"data_base64":"${data.toString("base64")}"}`;
}
