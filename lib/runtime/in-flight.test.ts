import * as fc from "fast-check";
import { expect, test } from "vitest";

import { createInFlight } from "./in-flight.ts";

test("behaves like a set, whatever is added, removed again or cleared", async () => {
  const step = fc.oneof(
    { weight: 5, arbitrary: fc.constant("add" as const) },
    { weight: 5, arbitrary: fc.nat() },
    { weight: 1, arbitrary: fc.constant("clear" as const) },
  );
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 60, size: "max" }), (steps) => {
      const [inFlight, model] = [createInFlight<number>(), new Set<number>()];
      const removers: (() => boolean)[] = [];
      for (const each of steps) {
        let [wasThere, wasInModel] = [false, false];
        if (each === "add") {
          model.add(removers.length);
          removers.push(inFlight.add(removers.length));
        } else if (each === "clear") {
          model.clear();
          inFlight.clear();
        } else if (removers.length > 0) {
          const item = each % removers.length;
          [wasThere, wasInModel] = [removers[item]!(), model.delete(item)];
        }
        expect([wasThere, inFlight.size, inFlight.list()]).toEqual([wasInModel, model.size, [...model]]);
      }
    }),
  );
});
