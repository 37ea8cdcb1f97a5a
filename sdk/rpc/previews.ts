import type { DescField, DescMessage } from "@bufbuild/protobuf";
import { nearest, simplified } from "../../lib/core/filter/suggest.ts";

// The API has two names for a preview, and a call that ignored the wrong one would make the real change.

const PREVIEW_FIELDS = ["dryRun", "validateOnly"];

/** What previews the calls that have no field for it. */
export const PREVIEW_METHODS: Readonly<Record<string, string>> = {
  batchCreateEvents: "validateEvent",
  createEvent: "validateEvent",
  ensureSubscription: "validateSubscriptionUpdate, or createSubscription with validateOnly",
  publish: "validateEvent",
  retrySelectedDeliveries: "summarizeDeliveries",
  streamEvents: "validateEvent",
  testSubscription: "previewWebhook",
  updateSubscription: "validateSubscriptionUpdate",
};

/** The field with which a request asks for a preview, if it has one. */
export function previewFieldOf(request: DescMessage | undefined): DescField | undefined {
  return request?.fields.find(({ localName }) => PREVIEW_FIELDS.includes(localName));
}

/** Whether a key asks for a preview, in any spelling. Inside a resource or an event, `plan` and `preview` can mean anything. */
export function asksForPreview(key: string, value: unknown, isNested = false): boolean {
  if (key === "options" && !isNested && typeof value === "object")
    return Object.entries(value ?? {}).some(([inner, each]) => asksForPreview(inner, each, true));
  const name = simplified(key).replace(/^is|mode$/g, "");
  // A typo keeps the first letters. Otherwise `rerun` would count as one.
  const isTypo = /^(?:dr|va)/.test(name) && nearest(name, PREVIEW_FIELDS);
  if (isTypo || /^(?:dryrunonly|validationonly|onlyvalidate)$/.test(name))
    return Boolean(value) && value !== "false" && value !== "0";
  const isTrue = value === true || value === "true" || (value === 1 && name !== "plan");
  return isTrue && !isNested && /^(?:dry|plan|preview)(?:only)?$/.test(name);
}

/** Tells the caller how to preview a call. */
export function previewAdvice(call: string, field?: DescField): string {
  if (call in PREVIEW_METHODS) return `For a preview, call ${PREVIEW_METHODS[call]}.`;
  return field ? `Did you mean request.${field.localName}?` : "This call has no preview.";
}
