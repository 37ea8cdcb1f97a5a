// The CLI and the console may not import this part of lib/core themselves.
export { isFifoQueue, urlHasToken } from "#core/subscriptions/urls.ts";
