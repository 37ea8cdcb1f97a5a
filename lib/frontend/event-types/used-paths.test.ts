import { create } from "@bufbuild/protobuf";
import { expect, test } from "vitest";

import { SubscriptionSchema } from "#gen/weir/v1/subscription_pb.ts";
import { mayUseType, pathsInFilters } from "./used-paths.ts";

test("an expectation depends on the fields of both events, each in its own type", () => {
  const subscription = create(SubscriptionSchema, {
    filter: 'type = "made" AND data.total > 0',
    expect: { filter: 'type = "paid" AND data.live = true', match: 'data."a=b"=data.invoice' },
  });
  expect(["made", "paid", "other"].map((type) => mayUseType(subscription, type))).toEqual([
    true,
    true,
    false,
  ]);
  expect(pathsInFilters(subscription, "made")).toEqual([["total"], ["a=b"]]);
  expect(pathsInFilters(subscription, "paid")).toEqual([["live"], ["invoice"]]);
});
