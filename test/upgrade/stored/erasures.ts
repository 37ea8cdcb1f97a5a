import { expect } from "vitest";

import { ErasureState } from "#gen/weir/admin/v1/erasure_pb.ts";

import { type Api, eventName, idsOf, stationsOf, store } from "./api.ts";
import { eventually, type Kind } from "./kind.ts";

const PERSONAL = { time: new Date(), data: { customer: "Lovelace" } };

async function startErasure({ erasures }: Api, id: string): Promise<string> {
  const filter = `source = "/erased" AND id = "${id}"`;
  // While no worker stores events, Weir cannot tell which deliveries the erasure would cancel.
  const request = { filter, reason: "Ticket 17", dryRun: false, cancelDeliveries: true };
  return (await erasures.startErasure(request)).erasure!.name;
}

async function untilCompleted({ erasures }: Api, name: string): Promise<void> {
  await eventually(async () => (await erasures.getErasure({ name })).erasure!.state).toEqual(
    ErasureState.COMPLETED,
  );
}

async function expectErased({ search }: Api, id: string): Promise<void> {
  const { event } = await search.getEvent({ name: eventName("erased", id) });
  expect([event!.eraseTime, event!.cloudEvent!.data.value]).toEqual([expect.anything(), undefined]);
}

export const erasures: Kind = {
  name: "an erased event, which is a duplicate if it is sent again",
  since: "0.3.0",
  async write({ api: old }) {
    for (const id of ["done", "started", "kept"]) await store(old, "erased", id, PERSONAL);
    await untilCompleted(old, await startErasure(old, "done"));
    return async ({ api }) => {
      await store(api, "erased", "done", PERSONAL);
      await expectErased(api, "done");
      expect(await stationsOf(api, eventName("erased", "done"))).toContain("duplicate");
      expect(await idsOf(api, "Lovelace")).toEqual(["kept"]);
    };
  },
  read: async (api) => [await api.erasures.listErasures({}), await api.erasures.listErasedItems({})],
};

export const runningErasure: Kind = {
  name: "an erasure that has not finished",
  since: "0.3.0",
  async write({ api: old }) {
    const name = await startErasure(old, "started");
    return async ({ api }) => {
      await untilCompleted(api, name);
      await expectErased(api, "started");
    };
  },
};
