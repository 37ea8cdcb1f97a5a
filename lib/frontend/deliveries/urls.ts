import { type Webhook } from "#gen/weir/v1/subscription_pb.ts";

// The CLI and the console may not import this part of lib/core themselves.
export { isFifoQueue, urlHasToken } from "#core/subscriptions/urls.ts";

/** Says why a webhook from Weir has only the origin of one of its URLs. Returns "" if it has the whole URL. */
export function whyShortened(
  { secretUrl, shortenedFields }: Pick<Webhook, "secretUrl" | "shortenedFields">,
  field: "url" | "oauth.token_url",
): string {
  if (shortenedFields.includes(field)) return "(the rest of the URL needs the scope subscriptions.write)";
  return field === "url" && secretUrl ? "(the rest of the URL is secret)" : "";
}
