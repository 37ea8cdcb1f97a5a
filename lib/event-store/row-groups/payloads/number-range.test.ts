import { expect, test } from "vitest";

import { MAX_UNITS, POWERS } from "#core/aggregate/numbers.ts";
import { nodeTest } from "#core/filter/nodes.ts";

import { matchingUnits } from "./number-range.ts";

const DECIMALS =
  `0 1 -1 19.9 19.905 -19.905 0.07 0.0000000001 1.10000000000000000001 0.29999999999999999999 999999999999999
  999999.999999999 -999999999999999 1000000000000000 99999999999999999999999999 -99999999999999999999999999`.split(
    /\s+/,
  );

test.each(["=", "<", "<=", ">", ">="] as const)(
  "a range of scaled integers agrees with %s on each number",
  (op) => {
    for (const decimal of DECIMALS) {
      const value = { kind: "number", decimal } as const;
      const matches = nodeTest(op, value);
      for (const [places, power] of POWERS.entries()) {
        const { min, max } = matchingUnits({ op, value }, places);
        const isInRange = (units: number): boolean => units >= min && units <= max;
        const near = Array.from({ length: 11 }, (_, step) => Math.round(Number(decimal) * power) + step - 5);
        const all = [...near, 0, MAX_UNITS - 1, 1 - MAX_UNITS].filter((units) => Math.abs(units) < MAX_UNITS);
        expect(all.filter(isInRange), `${decimal} with ${places} places`).toEqual(
          all.filter((units) => matches(units / power)),
        );
        expect([NaN, Infinity].filter(isInRange)).toEqual([]);
      }
    }
  },
);
