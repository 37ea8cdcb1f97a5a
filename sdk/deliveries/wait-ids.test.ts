import { create } from "@bufbuild/protobuf";
import { expect, onTestFinished, test, vi } from "vitest";

import { PullDeliveriesResponseSchema } from "../gen/weir/v1/delivery_pb.ts";
import { createWaitIds } from "./wait-ids.ts";

test("a consumer that could not resume a kept wait asks for ordinary handovers for five seconds", () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const waitIds = createWaitIds(true, () => 0);
  function wait(fields: { readonly mayKeepWait?: boolean; readonly waitKept?: boolean } = {}) {
    const ids = waitIds.beginCall(true);
    const response = create(PullDeliveriesResponseSchema, {
      mayHandOver: true,
      mayKeepWait: true,
      ...fields,
    });
    waitIds.noteResponse(ids, response);
    return ids;
  }
  expect(wait().nextWaitId).toBe(0n);
  const { nextWaitId } = wait({ waitKept: true });
  expect(wait({ mayKeepWait: false })).toMatchObject({ waitId: nextWaitId, abandonedWaitId: nextWaitId });
  expect(wait().waitId).not.toBe(0n);
  expect(wait()).toMatchObject({ nextWaitId: 0n, abandonedWaitId: 0n });
  vi.advanceTimersByTime(5_000);
  expect(wait().nextWaitId).not.toBe(0n);
});
