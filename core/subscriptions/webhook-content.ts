import { encodeHttpBinary } from "../cloudevents/http-binary.ts";
import { encodeStructuredJson, STRUCTURED_JSON } from "../cloudevents/structured-json.ts";
import { type Result } from "../reason.ts";
import { reject } from "../violations.ts";
import { parseEventHeaders } from "./event-headers.ts";
import { type WebhookDestination } from "./subscription.ts";
import { MAX_RENDERED_BYTES, parseTemplate } from "./template.ts";
import { type OutgoingEvent } from "./template-fields.ts";

/** The part of a webhook request that comes from the event. */
export interface WebhookContent {
  readonly headers: readonly (readonly [name: string, value: string])[];
  readonly body: Uint8Array;
}

/** Encodes an event. It fails only if a template's output is too large. */
export type Encoder = (event: OutgoingEvent) => Result<WebhookContent>;

const JSON_TYPE = "application/json";

/** Returns a webhook's encoder, or the violations of its template or event headers. */
export function createEncoder({
  format,
  template = "",
  eventHeaders,
}: Pick<WebhookDestination, "format" | "template" | "eventHeaders">): Result<Encoder> {
  const encoder = encoderOf(format, template);
  if (!encoder.ok || eventHeaders === undefined) return encoder;
  const added = parseEventHeaders(eventHeaders);
  if (!added.ok) return added;
  return ok((event) => {
    const content = encoder.value(event);
    if (!content.ok) return content;
    return ok({ ...content.value, headers: [...content.value.headers, ...added.value(event)] });
  });
}

function encoderOf(format: WebhookDestination["format"], template: string): Result<Encoder> {
  if (format === "binary") return ok(({ event }) => ok(encodeHttpBinary(event)));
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
