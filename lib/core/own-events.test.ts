import { expect, test } from "vitest";

import { namesOwnEvents } from "./own-events.ts";
import { filterOf } from "./testing/event-sketch.ts";

test.each([
  ["type = paid OR type = weir.subscription.event_failed", true],
  ['type = "weir.*"', true],
  ['type = "*failed" source = /weir', true],
  ['principal = "weir:system"', true],
  ["", false],
  ['type = "*failed" OR type = "*succeeded"', false],
  ['type = "weird.*" source = /weird', false],
  ['subject = "weir.x" "weir.subscription"', false],
  ['type != "weir.problem.*" NOT principal = "weir:system"', false],
])("whether %j names Weir's own events: %s", (filter, expected) => {
  expect(namesOwnEvents(filterOf(filter))).toBe(expected);
});
