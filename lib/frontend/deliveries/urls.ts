// The CLI and the console may not import lib/core themselves.
export { isFifoQueue, urlHasToken } from "#core/subscriptions/urls.ts";
