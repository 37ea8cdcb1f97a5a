import { create } from "@bufbuild/protobuf";
import { expect, test } from "vitest";

import { DeliveryState } from "#gen/weir/v1/delivery_pb.ts";
import { GetEventChainResponseSchema } from "#gen/weir/v1/search_pb.ts";
import { deliveriesIn, stopsOf } from "./chain.ts";

test("a scheduled delivery says when it is due, and is no stop, even after a failed attempt", () => {
  const delivery = {
    name: "subscriptions/mail/deliveries/1",
    state: DeliveryState.RETRYING,
    scheduleTime: { seconds: 60n },
  };
  const chain = create(GetEventChainResponseSchema, { events: [{ deliveries: [delivery] }] });
  expect(deliveriesIn(chain.events[0]!)).toMatchObject([
    { text: "to mail: scheduled for 1970-01-01T00:01:00.000Z", progress: "scheduled" },
  ]);
  expect(stopsOf(chain)).toEqual([]);
});
