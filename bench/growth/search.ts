import { install } from "../support/installation.ts";
import { timed } from "../support/rounds.ts";
import { type GrowthCase } from "./case.ts";
import { store } from "./publishing.ts";

const FILTER = [1, 2, 3, 4, 5, 6].map((n) => `data.customer.id = "c${n}"`).join(" OR ");
const ORDERS = Array.from({ length: 5_000 }, (_, n) => ({ customer: { id: `c${n}` }, total: n }));
/** 305 kB of JSON. */
const LINES = Array.from({ length: 4_500 }, (_, n) => ({
  id: `line-${n}`,
  quantity: n % 7,
  note: "Leave it at the front door",
}));
const SEARCHES = 5;

/** A payload that is too large to index is a candidate for every search. */
export const SEARCH_AMONG_LARGE: GrowthCase = {
  size: 100,
  describe: (size) =>
    `a search for six values among 5,000 small events, and ${size} of 305 kB that lack the path`,
  counterpart: "if those events are small too",
  unit: "ms",
  async start(version, stack) {
    const start = async (lines: readonly unknown[]) => {
      const weir = stack.use(await install(version, undefined, {}, { serve: true }));
      await store(weir, ORDERS);
      let stored = 0;
      return async (size: number) => {
        await store(
          weir,
          Array.from({ length: size - stored }, () => ({ lines })),
          20,
        );
        stored = size;
        await weir.query(
          "select gin_clean_pending_list(inhrelid) from pg_inherits where inhparent = 'events.event_terms_idx'::regclass",
        );
        await weir.query("analyze events.event");
        return async () =>
          (await timed(SEARCHES, () => weir.clients.search.searchEvents({ filter: FILTER }))) / SEARCHES;
      };
    };
    const [large, small] = [await start(LINES), await start(LINES.slice(0, 1))];
    return async (size) => ({ measured: await large(size), plain: await small(size) });
  },
};
