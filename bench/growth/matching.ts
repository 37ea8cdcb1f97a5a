import { cpuSince, install } from "../support/installation.ts";
import { type GrowthCase } from "./case.ts";
import { store } from "./publishing.ts";
import { subscribe } from "./subscribing.ts";

/** Each matches one subscription. */
const ORDERS = Array.from({ length: 2_000 }, (_, n) => ({
  customer: { id: `c${n % 100}` },
  account: n % 100,
}));
const PLAIN = 'data.customer.id = "c%s"';

/** Subscriptions that differ only in their second condition. */
export const SHARED_CONDITION: GrowthCase = matching(`source = "/shop" AND ${PLAIN}`);
/** Subscriptions that differ in a number. */
export const EQUAL_NUMBER: GrowthCase = matching("data.account = %s");

function matching(filter: string): GrowthCase {
  return {
    size: 160,
    describe: (size) => `storing events for ${size} subscriptions such as ${filter.replace("%s", "7")}`,
    counterpart: `with ${PLAIN.replace("%s", "7")}`,
    unit: "µs of the worker's CPU time per event",
    async start(version, stack) {
      const weir = stack.use(await install(version, undefined));
      const storing = (size: number, text: string) => async (): Promise<number> => {
        await subscribe(weir, size, text);
        // The first batch reads the subscriptions.
        await store(weir, ORDERS.slice(0, 100));
        const before = weir.cpuSeconds();
        await store(weir, ORDERS);
        return (cpuSince(weir, before)["workers"]! * 1e6) / ORDERS.length;
      };
      return async (size) => ({ measured: storing(size, filter), plain: storing(size, PLAIN) });
    },
  };
}
