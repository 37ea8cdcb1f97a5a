import { create, toJson } from "@bufbuild/protobuf";
import {
  Code,
  ConnectError,
  createClient,
  createRouterTransport,
  type ServiceImpl,
} from "@connectrpc/connect";
import { expect, test, vi } from "vitest";

import {
  DeliveryService,
  PullDeliveriesRequestSchema,
  PullDeliveriesResponseSchema,
} from "../gen/weir/v1/delivery_pb.ts";
import { PostponeDelivery, RejectDelivery } from "./errors.ts";
import { createLeaseCalls } from "./leases/lease-calls.ts";
import { createServerSupport } from "./older-servers.ts";

const UNKNOWN_FIELD = new ConnectError("unknown field", Code.InvalidArgument);

function leaseCallsOn(server: Partial<ServiceImpl<typeof DeliveryService>>) {
  const transport = createRouterTransport((router) => router.service(DeliveryService, server));
  return createLeaseCalls(createClient(DeliveryService, transport), "subscriptions/a");
}

test("a server that rejects fields gets fewer of them, until it has only those of Weir 0.6", () => {
  const server = createServerSupport("v1");
  const request = {
    maxCount: 1,
    consumer: "billing",
    client: "sdk",
    waitOnly: true,
    acceptsRuns: true,
    maxRunLength: 2,
    abandonedWaitId: 1n,
  };
  const sent = () =>
    Object.keys(
      toJson(PullDeliveriesRequestSchema, create(PullDeliveriesRequestSchema, server.adapt(request)))!,
    );
  server.noteResponse(create(PullDeliveriesResponseSchema, { acceptsAcks: true }));
  expect(sent().toSorted()).toEqual([...Object.keys(request), "consumerVersion"].toSorted());
  expect(server.noteFailure(UNKNOWN_FIELD)).toBe(true);
  expect(sent()).toEqual(["maxCount", "consumer", "client", "abandonedWaitId"]);
  expect(server.noteFailure(UNKNOWN_FIELD)).toBe(true);
  expect(sent()).toEqual(["maxCount"]);
  expect(server.noteFailure(UNKNOWN_FIELD)).toBe(false);
});

test("a release is repeated without a backoff or a delay that the server rejects, but keeps its due time", async () => {
  const hasDueTime: boolean[] = [];
  const calls = leaseCallsOn({
    releaseDeliveries({ backoff, delay, dueTime }) {
      if (backoff ?? delay) throw UNKNOWN_FIELD;
      hasDueTime.push(dueTime !== undefined);
      return {};
    },
  });
  await calls.backOff(["a"], {});
  await calls.postpone(["a"], new PostponeDelivery({ delayMs: 1_000 }), {});
  expect(hasDueTime).toEqual([false, true]);
});

test("with Weir 0.5, a released delivery uses no attempt, and a rejected delivery is nacked", async () => {
  const nackDeliveries = vi.fn<() => object>(() => ({}));
  const calls = leaseCallsOn({ nackDeliveries });
  await calls.release(["a"], {});
  await calls.backOff(["a"], {});
  expect(nackDeliveries).not.toHaveBeenCalled();
  await calls.fail(["a"], new RejectDelivery("No such customer"), {});
  expect(nackDeliveries).toHaveBeenCalledOnce();
});
