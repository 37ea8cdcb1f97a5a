import { isJsonMediaType } from "../../core/cloudevents/media-type.ts";
import type { PlainEvent } from "./plain-event.ts";

/** The fields of a plain event that hold its payload. */
export type PlainPayload<Data> = Pick<PlainEvent<Data>, "data" | "dataJson" | "dataText" | "dataBase64">;

/** A payload that is valid UTF-8, as the fields of a plain event. It is parsed if it is JSON. */
export function textPayload<Data>(dataText: string, datacontenttype: string | undefined): PlainPayload<Data> {
  if (!isJsonMediaType(datacontenttype ?? "application/json")) return { dataText };
  try {
    return { data: JSON.parse(dataText) as Data, dataJson: dataText };
  } catch {
    return { dataText };
  }
}
