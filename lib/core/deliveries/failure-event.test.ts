import { expect, test } from "vitest";

import { WEIR_PRINCIPAL, WEIR_SOURCE } from "../own-events.ts";
import { NOW, stored } from "../testing/event-sketch.ts";
import { toFailureEvent } from "./failure-event.ts";

test.each([
  ["a user's event", "/shop", "alice", true],
  ["a user's event that has Weir's source", WEIR_SOURCE, "alice", true],
  ["one of Weir's own events", WEIR_SOURCE, WEIR_PRINCIPAL, false],
  ["an event that is gone, and had a user's source", "/shop", undefined, true],
  ["an event that is gone, and had Weir's source", WEIR_SOURCE, undefined, false],
])("whether the failure of %s is published", (_, source, principal, isPublished) => {
  const notice = {
    id: "failure-1",
    subscription: "imports",
    delivery: "41",
    reason: "REJECTED",
    attempts: 1,
    source,
    eventId: "a-1",
    occurredAt: "0",
    dataSize: 0,
  } as const;
  const failed = principal === undefined ? undefined : { ...stored({ source }), principal };
  expect(toFailureEvent(notice, NOW, failed)?.type).toBe(
    isPublished ? "weir.subscription.event_failed" : undefined,
  );
});
