import { onTestFinished } from "vitest";

import { type ConsumeHandler, type ConsumeOptions, type WeirClient } from "../../../sdk/index.ts";
import { type TestSubscription } from "../deliveries/fixture.ts";

/** Consumes a subscription until `stop` is called, or the test ends. */
export function startConsuming(
  weir: WeirClient,
  { name }: Pick<TestSubscription, "name">,
  handler: ConsumeHandler,
  options: ConsumeOptions = {},
): { readonly ended: Promise<void>; stop(): Promise<void> } {
  const controller = new AbortController();
  const ended = weir.consume(name, handler, { onError() {}, ...options, signal: controller.signal });
  const stop = (): Promise<void> => {
    controller.abort();
    return ended;
  };
  onTestFinished(() => controller.abort());
  return { ended, stop };
}
