import { events, type Scenario, withInbox } from "./scenario.ts";

/** Rows of the inbox's conformance suite that only the Python SDK runs. They wait for its time limits. */
export const PYTHON_OUTAGE_SCENARIOS: readonly Scenario[] = withInbox([
  {
    title: "a database that goes down during a handler uses no attempt",
    events: events(1),
    once: { e0: "hang" },
    steps: [
      { until: { hangs: 1 } },
      "hangConnections",
      "killConnections",
      "endHangs",
      { until: { error: /went down/ } },
      "repairDatabase",
    ],
    outcome: { states: { "DELIVERED 1": 1 }, calls: [1, 1] },
  },
]);
