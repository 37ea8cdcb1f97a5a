import { expect, test } from "vitest";

import { createEvaluator } from "../filter/evaluate.ts";
import { examine } from "../filter/examine.ts";
import { filterOfVisible } from "../filter/restrict.ts";
import { ownEvent, WEIR_PRINCIPAL } from "../own-events.ts";
import { filterOf } from "../testing/event-sketch.ts";
import { limitedToViewer } from "./visibility.ts";

const TYPE = "weir.problem.opened";
const PREFIXES = Array.from({ length: TYPE.length + 1 }, (_, length) => `${TYPE.slice(0, length)}*`);

function isSeen(patterns: readonly string[], principal: string): boolean {
  const matches = createEvaluator(filterOfVisible(limitedToViewer(patterns, filterOf("id:*")!)));
  const stored = {
    event: ownEvent({ id: "1", type: TYPE, subject: undefined }, 0, {}),
    acceptTime: 0,
    principal,
    traceParent: undefined,
    traceState: undefined,
    position: { topic: "events", partition: 0, offset: 0n },
  };
  return matches(examine(stored), 0);
}

test("no pattern shows a viewer one of Weir's own events, although it shows a producer's event of that type", () => {
  for (const pattern of [TYPE, ...PREFIXES]) {
    const patterns = ["order.*", pattern];
    expect([pattern, isSeen(patterns, WEIR_PRINCIPAL), isSeen(patterns, "alice")]).toEqual([
      pattern,
      false,
      true,
    ]);
  }
});
