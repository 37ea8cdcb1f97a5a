import { createClient, createRouterTransport } from "@connectrpc/connect";
import { expect, onTestFinished, test, vi } from "vitest";

import { DeliveryService } from "../gen/weir/v1/delivery_pb.ts";
import { VERSION } from "../version.ts";
import { createPresence } from "./presence.ts";

test("a consumer that is too busy to wait sends heartbeats until it stops, even if they fail", async () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const service = createClient(
    DeliveryService,
    createRouterTransport(() => {}),
  );
  const report = vi.spyOn(service, "reportConsumer");
  const stopping = new AbortController();
  let isWaiting = true;
  const presence = createPresence({ service, subscription: "subscriptions/a" }, "billing");
  const running = presence.keepAlive(() => isWaiting, stopping.signal);
  await vi.advanceTimersByTimeAsync(60_000);
  isWaiting = false;
  await vi.advanceTimersByTimeAsync(30_000);
  stopping.abort();
  await running;
  const heartbeat = { consumer: "billing", client: `@weir/sdk ${VERSION}`, stopped: false };
  // One for every 15 s of the 30 s in which it was not waiting.
  expect(report.mock.calls.map(([request]) => request)).toMatchObject([heartbeat, heartbeat]);
  await createPresence({ service, subscription: "subscriptions/a" }, "billing").reportStop(
    undefined,
    new AbortController().signal,
  );
  const [first, second, ofNamesake] = report.mock.calls.map(([, options]) => options!.headers);
  expect(second).toEqual(first);
  expect(ofNamesake).not.toEqual(first);
});
