import { install } from "../support/installation.ts";
import { timed } from "../support/rounds.ts";
import { spreadOf } from "../support/statistics.ts";
import { type GrowthCase } from "./case.ts";
import { store } from "./publishing.ts";
import { subscribe } from "./subscribing.ts";

const CHANGES = 9;

/** After a filter has changed, storing reads the subscriptions again. */
export const CHANGE_OF_ONE: GrowthCase = {
  size: 400,
  describe: (size) => `storing the next event after a change to the filter of one of ${size} subscriptions`,
  counterpart: "after a change to its description",
  unit: "ms",
  async start(version, stack) {
    const weir = stack.use(await install(version, undefined, {}, { serve: true }));
    let changes = 0;
    const afterChanging = (field: "filter" | "description") => async (): Promise<number> => {
      const times: number[] = [];
      while (times.length < CHANGES) {
        const subscription = { name: "subscriptions/s0", [field]: `subject = "v${(changes += 1)}"` };
        await weir.clients.subscriptions.updateSubscription({ subscription, updateMask: { paths: [field] } });
        times.push(await timed(1, () => store(weir, [{ customer: { id: "c7" } }])));
      }
      return spreadOf(times).median;
    };
    return async (size) => {
      await subscribe(weir, size, 'type = "com.acme.order.*" AND data.customer.id = "c%s"');
      return { measured: afterChanging("filter"), plain: afterChanging("description") };
    };
  },
};
