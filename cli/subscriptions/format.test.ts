import { create } from "@bufbuild/protobuf";
import { expect, test } from "vitest";

import { SubscriptionState } from "../../sdk/deliveries.ts";
import { SubscriptionSchema } from "../../sdk/gen/weir/v1/subscription_pb.ts";
import { describeSubscription, describeSubscriptions } from "./format.ts";

test("late deliveries are shown beside the backlog, but only if there are any", () => {
  const withLate = (late: bigint, lateCapped = false) =>
    create(SubscriptionSchema, {
      state: SubscriptionState.ACTIVE,
      destination: { case: "pull", value: {} },
      health: { backlog: 90n, late, lateCapped },
    });
  expect(describeSubscription(withLate(71n))).toMatch(/^Backlog:? +90\nLate:? +71$/m);
  expect(describeSubscriptions([withLate(0n), withLate(71n, true)])).toMatch(
    /BACKLOG +LATE .*\n.* 90 +0 .*\n.* 90 +71\+ /,
  );
  expect(describeSubscription(withLate(0n)) + describeSubscriptions([withLate(0n)])).not.toMatch(/late/i);
});

test.each([
  [{ title: "Active" }, /^State:? +active$/m],
  [{ title: "Credentials missing" }, /^State:? +active, credentials missing$/m],
  [undefined, /^State:? +active, health unknown$/m],
])("the state of an active subscription with the condition %j is %s", (condition, state) => {
  const subscription = create(SubscriptionSchema, {
    state: SubscriptionState.ACTIVE,
    destination: { case: "webhook", value: { url: "https://example.com/" } },
    health: {},
    condition,
  });
  expect(describeSubscription(subscription)).toMatch(state);
});
