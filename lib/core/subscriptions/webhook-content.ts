import { isCloudEventsMediaType } from "../cloudevents/content-mode.ts";
import { encodeHttpBinary } from "../cloudevents/http-binary.ts";
import { encodeStructuredJson, STRUCTURED_JSON } from "../cloudevents/structured-json.ts";
import { type CloudEvent } from "../event.ts";
import { type Result } from "../reason.ts";
import { formatOf, headersOf } from "../signatures/scheme.ts";
import { keptIn } from "../sources/kept.ts";
import { isFromSource } from "../sources/name.ts";
import { reject } from "../violations.ts";
import { parseEventHeaders } from "./event-headers.ts";
import { type WebhookDestination } from "./subscription.ts";
import { MAX_RENDERED_BYTES, parseTemplate } from "./template.ts";
import { type OutgoingEvent } from "./template-fields.ts";

/** The part of a webhook request that comes from the event. */
export interface WebhookContent {
  readonly headers: readonly (readonly [name: string, value: string])[];
  readonly body: Uint8Array;
  /** What a source kept of its request's query. `withQuery` adds it to the webhook's URL. */
  readonly query?: string | undefined;
}

/** Encodes an event. It fails only if a template's output is too large. */
export type Encoder = (event: OutgoingEvent) => Result<WebhookContent>;

const JSON_TYPE = "application/json";

type Settings = Pick<WebhookDestination, "format" | "template" | "eventHeaders" | "extraSignature"> &
  Partial<Pick<WebhookDestination, "headerNames">>;

/** Returns a webhook's encoder, or the violations of its template or event headers. */
export function createEncoder(settings: Settings): Result<Encoder> {
  const { format, template = "", eventHeaders } = settings;
  const encoder = format === "binary" ? ok(binaryEncoderOf(settings)) : encoderOf(format, template);
  if (!encoder.ok || eventHeaders === undefined) return encoder;
  const added = parseEventHeaders(eventHeaders);
  if (!added.ok) return added;
  return ok((event) => {
    const content = encoder.value(event);
    if (!content.ok) return content;
    return ok({ ...content.value, headers: [...content.value.headers, ...added.value(event)] });
  });
}

/** A source's event is sent as it came, with the headers and the query that were kept. The webhook's own headers win. */
function binaryEncoderOf({ headerNames = [], eventHeaders = {}, extraSignature }: Settings): Encoder {
  const ofSignature = extraSignature ? headersOf(formatOf(extraSignature.scheme)) : [];
  const own = [...headerNames, ...Object.keys(eventHeaders), ...ofSignature].map((name) =>
    name.toLowerCase(),
  );
  return (outgoing) => {
    const { event } = outgoing;
    if (!isFromSource(outgoing)) return ok(encodeHttpBinary(event));
    const { headers, body } = encodeUnwrapped(event);
    const { headers: kept, query } = keptIn(event);
    const added = kept.filter(([name]) => !own.includes(name.toLowerCase()));
    return ok({ headers: [...headers, ...added], body, query });
  };
}

/** A body that is a CloudEvent itself gets no ce-* headers, because some libraries would read those instead of it. */
function encodeUnwrapped(event: CloudEvent): WebhookContent {
  const { datacontenttype: type, data } = event;
  if (type === undefined || !isCloudEventsMediaType(type)) return encodeHttpBinary(event);
  return { headers: [["content-type", type]], body: data?.bytes ?? new Uint8Array() };
}

function encoderOf(format: WebhookDestination["format"], template: string): Result<Encoder> {
  if (format !== "template") {
    const headers = [["content-type", format === "json" ? JSON_TYPE : STRUCTURED_JSON]] as const;
    return ok(({ event }) =>
      ok({ headers, body: encodeStructuredJson(format === "thin" ? { ...event, data: undefined } : event) }),
    );
  }
  const parsed = parseTemplate(template);
  if (!parsed.ok) return parsed;
  return ok((event) => {
    const body = parsed.value(event);
    if (body !== undefined) return ok({ headers: [["content-type", JSON_TYPE]], body });
    const description = `The template's output for this event is longer than ${MAX_RENDERED_BYTES} bytes, so it is not sent. Use fewer or smaller fields.`;
    return reject("template", "TOO_LARGE", description);
  });
}

function ok<T>(value: T): Result<T> {
  return { ok: true, value };
}
