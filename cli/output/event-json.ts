import { type CloudEvent, dataOf, type Event, formatCloudEvent, parseCloudEvent } from "../../sdk/index.ts";
import { escapeControls } from "./control-characters.ts";

/** Formats an event as one line of CloudEvents JSON, with its time as the producer wrote it. */
export function toJsonLine({ cloudEvent, timeText }: Event): string {
  if (cloudEvent === undefined) return "";
  const time = cloudEvent.attributes["time"];
  if (time === undefined || timeText === "") return `${toJson(cloudEvent)}\n`;
  const written = { ...time, attr: { case: "ceString" as const, value: timeText } };
  return `${toJson({ ...cloudEvent, attributes: { ...cloudEvent.attributes, time: written } })}\n`;
}

function toJson(event: CloudEvent): string {
  const plain = formatCloudEvent(event);
  const json = escapeControls(plain);
  if (json === plain) return json;
  const payloadOf = (each?: CloudEvent): Buffer => Buffer.from(dataOf(each) ?? []);
  const data = payloadOf(event);
  if (data.equals(payloadOf(parseCloudEvent(json).event))) return json;
  // Escaping would change the bytes of a JSON payload.
  const head = formatCloudEvent({ ...event, data: { case: undefined } }).slice(0, -1);
  return `${head},"data_base64":"${data.toString("base64")}"}`;
}
