import { isJsonMediaType } from "../../lib/core/cloudevents/media-type.ts";
import { parseKeepingDigits } from "../schemas/integers.ts";

/** The fields of a plain event that hold its payload. */
export interface PlainPayload<Data> {
  /**
   * The parsed payload, if it is JSON. An integer whose digits a number would change, such as a 64-bit id, is a string.
   * A number with a fraction or an exponent is rounded to about 16 digits.
   */
  readonly data?: Data;
  /** The exact text that `data` was parsed from. Use it for long decimals, and to publish the payload again. */
  readonly dataJson?: string;
  /** The payload, if it is text but not JSON. */
  readonly dataText?: string;
  /** The payload, if it is binary. */
  readonly dataBase64?: string;
  /** Why the payload does not match its type's schema in the option `schemas`. The event then has no `data`. */
  readonly dataError?: string;
}

/** A payload that is valid UTF-8, as the fields of a plain event. It is parsed if it is JSON. */
export function textPayload<Data>(dataText: string, datacontenttype: string | undefined): PlainPayload<Data> {
  if (!isJsonMediaType(datacontenttype ?? "application/json")) return { dataText };
  try {
    return { data: parseKeepingDigits(dataText) as Data, dataJson: dataText };
  } catch {
    return { dataText };
  }
}
