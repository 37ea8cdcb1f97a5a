import { decodeHttpBinary, httpContentMode } from "../../lib/core/cloudevents/http-binary.ts";
import { decodeStructuredJson } from "../../lib/core/cloudevents/structured-json.ts";
import { encodeBase64 } from "../../lib/core/encoding/base64.ts";
import { decodeUtf8, decodeUtf8Lossy } from "../../lib/core/encoding/utf8.ts";
import { formatEventName } from "../../lib/core/event-name.ts";
import { type CloudEvent } from "../../lib/core/event.ts";
import type { PlainEvent } from "../cloudevents/plain-event.ts";
import { type PlainPayload, textPayload } from "../cloudevents/plain-payload.ts";
import { parseKeepingDigits } from "../schemas/integers.ts";

/**
 * Reads the event of a verified request. Throws a TypeError if the request has another format than the receiver expects.
 *
 * @param allowsBinary whether to trust attributes in headers. They are not signed, so a request must not decide this.
 */
export function readEvent<Data>(
  headers: ReadonlyMap<string, string>,
  body: Uint8Array,
  allowsBinary: boolean,
): Omit<PlainEvent<Data>, "receiveTime"> & { readonly hasUnsignedAttributes?: true } {
  const isBinary = httpContentMode([...headers]).mode === "binary";
  if (isBinary && !allowsBinary) throw wrongFormat("has its attributes in ce- headers");
  const decoded = isBinary ? decodeHttpBinary([...headers], body) : decodeStructuredJson(body);
  if (!decoded.ok) throw wrongFormat(`is not a CloudEvent (${decoded.violations[0].description})`);
  return { ...plainEventOf<Data>(decoded.value), ...(isBinary && { hasUnsignedAttributes: true }) };
}

/** Converts a decoded event to a plain object. */
export function plainEventOf<Data>(event: CloudEvent): Omit<PlainEvent<Data>, "receiveTime"> {
  const { id, source, type, time, subject, datacontenttype, dataschema, extensions } = event;
  return {
    name: formatEventName(source, id),
    id,
    source,
    type,
    ...(time !== undefined && { time: time.text }),
    ...(subject !== undefined && { subject }),
    ...(datacontenttype !== undefined && { datacontenttype }),
    ...(dataschema !== undefined && { dataschema }),
    extensions: Object.fromEntries(extensions),
    ...payloadOf<Data>(event),
  };
}

/** Parses the body of a verified request in the template format. Throws a TypeError if it is not JSON. */
export function readTemplateOutput(body: Uint8Array): unknown {
  try {
    return parseKeepingDigits(decodeUtf8Lossy(body));
  } catch {
    throw wrongFormat("is not JSON");
  }
}

function payloadOf<Data>({ data, datacontenttype }: CloudEvent): PlainPayload<Data> {
  if (data === undefined) return {};
  const text = decodeUtf8(data.bytes);
  return text === undefined ? { dataBase64: encodeBase64(data.bytes) } : textPayload(text, datacontenttype);
}

function wrongFormat(problem: string): TypeError {
  return new TypeError(
    `The request has a valid signature, but ${problem}. Set the option format to the subscription's format, such as "binary" or "template".`,
  );
}
