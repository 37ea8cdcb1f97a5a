import { expect, test } from "vitest";

import { decimalOf } from "./decimal.ts";
import { exactRoot } from "./examine.ts";

const PLACES = ["#", "[#]", "[0,#]", '{"a":#}', '{"a": #}', "[\t#]", "[\n#]", "[\r#]"];

test.for(["9007199254740993", "-0.10000000000000001", "1e400", "-1.2345678901234E-400"])(
  "%s stays exact wherever a number can start",
  (number) => {
    for (const place of PLACES) {
      const json = place.replace("#", number);
      const expected: unknown = JSON.parse(
        place.replace("#", "null"),
        (_, value) => value ?? decimalOf(number),
      );
      expect(exactRoot({ json, root: JSON.parse(json) })).toEqual(expected);
    }
  },
);
