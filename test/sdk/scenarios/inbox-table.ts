import { allWith, events, eventsOf, type Scenario, SHORT_LEASE_MS } from "./scenario.ts";

// The table's rows with the option `inbox`. For each, the ledger also checks that an event's rows and its recorded event
// are there exactly once if it was delivered, and otherwise not at all, and that no transaction is left open.

const HANGING = {
  subscription: { leaseMs: SHORT_LEASE_MS, retriesAtOnce: true },
  options: { maxLeaseMs: 1_500 },
} as const;

const ROWS: readonly Scenario[] = [
  ...(["hang", "hangInSql"] as const).flatMap((fault) =>
    (["one", "loop"] as const).map((handler): Scenario => ({
      title: `a handler that hangs is rolled back, and its retry does the work (${fault}, ${handler})`,
      ...HANGING,
      events: events(3),
      handler,
      once: { e1: fault },
      outcome: { states: { DELIVERED: 3 }, hangs: 1 },
    })),
  ),
  {
    title: "an abandoned handler can no longer write",
    ...HANGING,
    events: events(1),
    handler: "one",
    once: { e0: "hangAndWriteLater" },
    steps: [{ until: { states: { DELIVERED: 1 } } }, "endHangs"],
    outcome: { refusedWrites: 2 },
  },
  {
    title: "a handler that has returned cannot write in the transaction of the next",
    events: events(2),
    handler: "one",
    options: { concurrency: 1 },
    once: { e0: "writeLater", e1: "hang" },
    steps: [{ until: { hangs: 1 } }, "endHangs"],
    outcome: { states: { "DELIVERED 1": 2 }, refusedWrites: 2 },
  },
  {
    title: "an event whose mark is locked uses no attempt",
    events: [],
    handler: "one",
    steps: [
      { lockMark: "e0" },
      { publish: events(2) },
      { until: { error: /InboxError/, states: { "PENDING 0": 1, "DELIVERED 1": 1 } } },
      "unlockMark",
    ],
    outcome: { states: { "DELIVERED 1": 2 }, calls: [1, 1] },
  },
  {
    title: "a killed connection fails its attempt, and the consumer goes on",
    subscription: { retriesAtOnce: true },
    events: events(3),
    handler: "one",
    once: { e1: "hang" },
    steps: [{ until: { states: { "DELIVERED 1": 2, leased: 1 }, hangs: 1 } }, "killConnections", "endHangs"],
    outcome: { states: { "DELIVERED 1": 2, "DELIVERED 2": 1 } },
  },
  {
    title: "a repeat does not reach the handler",
    events: events(3),
    handler: "one",
    steps: [{ until: { states: { DELIVERED: 3 } } }, "sendAgain"],
    outcome: { states: { DELIVERED: 3 }, calls: [1, 1, 1] },
  },
  {
    title: "it skips what markAllHandled has marked, and a batch gets only the new events",
    events: events(3),
    handler: "markAndRollBack",
    inbox: false,
    steps: [
      { until: { states: { DELIVERED: 3 } } },
      "stop",
      "sendAgain",
      { publish: eventsOf(["new"], 2) },
      { start: { handler: "loop", inbox: true } },
    ],
    outcome: { states: { DELIVERED: 5 }, calls: [3, 2] },
  },
  {
    title: "markAllHandled skips what it has marked",
    events: events(3),
    handler: "one",
    steps: [
      { until: { states: { DELIVERED: 3 } } },
      "stop",
      "sendAgain",
      { start: { handler: "markAndRollBack" } },
    ],
    outcome: { states: { DELIVERED: 3 }, calls: [1, 1, 1, 3] },
  },
  ...(["one", "oneReturningError"] as const).map((handler): Scenario => ({
    title: `an error and each outcome roll back (${handler})`,
    events: events(6),
    handler,
    always: { e0: "throw", e1: "reject" },
    once: { e2: "retryAtOnce", e3: "postponeForASecond" },
    outcome: { states: { "RETRYING 1": 1, "FAILED 1": 1, "DELIVERED 2": 1, "DELIVERED 1": 3 }, errors: 3 },
  })),
  ...(["loop", "allSettled"] as const).map((handler): Scenario => ({
    title: `a batch rolls back as one, and is split (${handler})`,
    events: events(10),
    handler,
    always: { e3: "throw" },
    outcome: { states: { "DELIVERED 1": 9, "RETRYING 1": 1 }, errors: 1 },
  })),
  {
    title: "a batch that returns a postponement loses no work",
    events: events(20),
    handler: "bulkReturningError",
    once: { e3: "postponeForASecond" },
    outcome: { states: { "DELIVERED 1": 20 }, errors: 0 },
  },
  {
    title: "fail rolls back, and the others run again as one batch",
    events: events(10),
    handler: "failByName",
    always: { e3: "throw", e6: "reject" },
    outcome: { states: { "DELIVERED 1": 8, "RETRYING 1": 1, "FAILED 1": 1 }, calls: [10, 8] },
  },
  {
    title: "fail after an SQL error does not cost the later events an attempt",
    events: events(10),
    handler: "failByName",
    always: { e3: "runBadSql" },
    outcome: { states: { "DELIVERED 1": 9, "RETRYING 1": 1 }, attemptErrors: { e3: /division by zero/ } },
  },
  {
    title: "after fail, the later events of an ordered key are not committed",
    subscription: { ordered: true },
    events: eventsOf(["a", "b"], 4),
    handler: "failByName",
    always: { a1: "throw" },
    outcome: { states: { "DELIVERED 1": 5, "RETRYING 1": 1, "PENDING 0": 2 } },
  },
  {
    title: "a caught SQL error and a rollback fail the attempt, and say why",
    events: events(3),
    handler: "one",
    always: { e0: "catchSqlError", e1: "rollBack" },
    outcome: {
      states: { "RETRYING 1": 2, "DELIVERED 1": 1 },
      attemptErrors: { e0: /SQL error/, e1: /roll(ed)? ?back/i },
    },
  },
  {
    title: "a handler that commits by itself is acknowledged, with a warning",
    events: events(1),
    handler: "one",
    always: { e0: "commit" },
    outcome: { states: { "DELIVERED 1": 1 }, errors: 0, log: /handler committed .* itself/ },
  },
  {
    title: "a handler that commits by itself and then fails is rejected, because a retry would skip it",
    events: events(1),
    handler: "one",
    always: { e0: "commitAndThrow" },
    outcome: { states: { "FAILED 1": 1 }, attemptErrors: { e0: /committed .* itself.*weir\.handled/ } },
    exceptions: { committed: ["e0"] },
  },
  {
    title: "more handlers than connections can all query the pool",
    events: events(8),
    handler: "one",
    poolSize: 3,
    always: allWith("queryPool", events(8)),
    outcome: { states: { "DELIVERED 1": 8 }, errors: 0 },
  },
  {
    title: "each type goes to its handler, and an event without one is not marked",
    events: ["placed", "paid", "lost"].map((type) => ({ id: type, type })),
    handler: "byType",
    steps: [
      { until: { states: { "DELIVERED 1": 2, "RETRYING 1": 1 } } },
      "stop",
      "retryNow",
      { start: { handler: "byTypeOrAny", inbox: true } },
    ],
    outcome: { states: { "DELIVERED 1": 2, "DELIVERED 2": 1 } },
    exceptions: { withoutHandler: ["lost"] },
  },
];

/** The scenarios with the option `inbox`. */
export const INBOX_SCENARIOS: readonly Scenario[] = ROWS.map((row) => ({
  inbox: true,
  ...row,
  title: `with the inbox, ${row.title}`,
}));
