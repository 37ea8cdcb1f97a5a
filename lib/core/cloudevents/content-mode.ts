import { essenceOf } from "./media-type.ts";

/**
 * How a message carries its event. `format` is the media type's suffix after "+" ("json", "protobuf", …), or "" if
 * there is none. The caller checks whether the format is supported.
 */
export type ContentMode =
  | { readonly mode: "structured" | "batch"; readonly format: string }
  | { readonly mode: "binary" }
  | { readonly mode: "unknown" };

const PREFIX = "application/cloudevents";

/**
 * Determines the content mode per the HTTP and Kafka bindings (§ 3). A media type starting with
 * `application/cloudevents` takes precedence over attribute headers. Otherwise a specversion header means binary mode.
 * With neither, the mode is unknown and the message is rejected (UNKNOWN_MODE).
 */
export function contentModeOf(contentType: string | undefined, hasSpecVersion: boolean): ContentMode {
  if (contentType !== undefined && isCloudEventsMediaType(contentType)) {
    const essence = essenceOf(contentType);
    const plus = essence.indexOf("+");
    const type = plus < 0 ? essence : essence.slice(0, plus);
    const format = plus < 0 ? "" : essence.slice(plus + 1);
    if (type === PREFIX) return { mode: "structured", format };
    if (type === `${PREFIX}-batch`) return { mode: "batch", format };
    return { mode: "unknown" };
  }
  return { mode: hasSpecVersion ? "binary" : "unknown" };
}

/** Whether the media type starts with `application/cloudevents`, ignoring case. */
export function isCloudEventsMediaType(mediaType: string): boolean {
  return essenceOf(mediaType).startsWith(PREFIX);
}
