import { expect, test } from "vitest";

import { type Subscription, SubscriptionState } from "../../sdk/deliveries.ts";
import { isAbandoned } from "./temporary.ts";

const minute = (count: number) => ({ seconds: BigInt(count * 60), nanos: 0 });
const LEFT_BEHIND = {
  name: "subscriptions/listen-0123456789ab",
  description: "Temporary subscription of weir listen on laptop",
  state: SubscriptionState.ACTIVE,
  health: { oldestPendingTime: minute(39) },
};

test.each([
  ["a listener's with a backlog older than an hour", {}, true],
  ["one with a newer backlog", { health: { oldestPendingTime: minute(41) } }, false],
  ["an idle one", { health: {} }, false],
  [
    "one that is behind but delivers",
    { health: { oldestPendingTime: minute(1), lastSuccessTime: minute(99) } },
    false,
  ],
  ["a paused one", { state: SubscriptionState.PAUSED }, false],
  ["one with another name", { name: "subscriptions/listen-orders" }, false],
  ["one with another description", { description: "Mine" }, false],
])("decides whether a subscription is abandoned: %s", (_, changes, expected) => {
  expect(isAbandoned({ ...LEFT_BEHIND, ...changes } as Subscription, minute(100))).toBe(expected);
});
