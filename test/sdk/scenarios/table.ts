import { allWith, events, eventsOf, HOUR_MS, type Scenario, SHORT_LEASE_MS } from "./scenario.ts";

// What every SDK's consumer promises. The rules of ledger.ts apply to each row, besides its own outcome.

const ONE_OF_TEN_FAILS = {
  events: events(10),
  always: { e3: "throw" },
  outcome: { states: { "DELIVERED 1": 9, "RETRYING 1": 1 }, errors: 1, attemptErrors: { e3: /e3 is bad/ } },
} as const;

const THREE_OF_TEN_FAIL = {
  events: events(10),
  always: { e1: "throw", e4: "reject", e8: "postponeForAnHour" },
  outcome: { states: { "DELIVERED 1": 7, "RETRYING 1": 1, "FAILED 1": 1, "PENDING 0": 1 }, errors: 2 },
} as const;

const TEN_SUCCEED = {
  events: events(10),
  outcome: { states: { "DELIVERED 1": 10 }, calls: [10], errors: 0 },
} as const;

const EVERY_OUTCOME = {
  events: events(10),
  always: { e1: "throw", e3: "reject", e5: "postponeForAnHour" },
  once: { e7: "retryAtOnce" },
} as const;
const AFTER_EVERY_OUTCOME = {
  states: { "DELIVERED 1": 6, "RETRYING 1": 1, "FAILED 1": 1, "PENDING 0": 1, "DELIVERED 2": 1 },
  attemptErrors: { e1: /e1 is bad/, e3: /e3 is rejected/ },
  errors: 3,
} as const;

/** Work that the SDK can see has failed or not finished is never acknowledged, and nothing else counts as a failure. */
const RESULTS: readonly Scenario[] = [
  {
    title: "a batch that stops at its signal is not acknowledged",
    subscription: { leaseMs: SHORT_LEASE_MS },
    events: events(20),
    handler: "loopObeyingSignal",
    options: { maxLeaseMs: 1_500 },
    once: { e4: "hang" },
    steps: [{ until: { errors: 20 } }, "endHangs"],
    outcome: { states: { "DELIVERED 2": 20 }, errors: 20 },
  },
  {
    title: "an event whose handler stops at its signal is not acknowledged",
    subscription: { retriesAtOnce: true },
    events: events(1),
    handler: "oneObeyingSignal",
    options: { maxLeaseMs: 1_500 },
    once: { e0: "hang" },
    steps: [{ until: { errors: 1 } }, "endHangs"],
    outcome: { states: { "DELIVERED 2": 1 }, errors: 1 },
  },
  ...(["one", "loop"] as const).map((handler): Scenario => ({
    title: `a handler that never reads its signal and returns late is acknowledged (${handler})`,
    events: events(3),
    handler,
    options: { maxLeaseMs: 200 },
    once: allWith("hang", events(3)),
    steps: [{ until: { errors: 3 } }, "endHangs"],
    outcome: { states: { "DELIVERED 1": 3 }, callsWith: { e0: 1, e1: 1, e2: 1 } },
  })),
  {
    title: "a handler that reads its signal and ends in time is acknowledged",
    handler: "loopObeyingSignal",
    ...TEN_SUCCEED,
  },
  { title: "a rejected result of allSettled counts as thrown", handler: "allSettled", ...ONE_OF_TEN_FAILS },
  { title: "a rejection in a nested array counts as thrown", handler: "nestedMap", ...ONE_OF_TEN_FAILS },
  {
    title: "a rejection in a returned array counts as thrown, once all its work has ended",
    handler: "map",
    ...ONE_OF_TEN_FAILS,
    once: { e9: "beSlow" },
  },
  {
    title: "an error in an array counts as thrown, and not for the event at its position",
    handler: "listOfErrors",
    ...THREE_OF_TEN_FAIL,
  },
  { title: "a batch's returned error counts as thrown", handler: "bulkReturningError", ...THREE_OF_TEN_FAIL },
  {
    title: "batchItemFailures with entries counts as thrown, and points to fail",
    handler: "batchItemFailures",
    ...ONE_OF_TEN_FAILS,
    outcome: { ...ONE_OF_TEN_FAILS.outcome, attemptErrors: { e3: /batchItemFailures.*\bfail\b/s } },
  },
  { title: "an empty batchItemFailures is no failure", handler: "batchItemFailures", ...TEN_SUCCEED },
  { title: "fulfilled results of allSettled are no failure", handler: "allSettled", ...TEN_SUCCEED },
  { title: "rows whose status is rejected are no failure", handler: "rowsWithStatus", ...TEN_SUCCEED },
  ...(["one", "oneReturningError"] as const).map((handler): Scenario => ({
    title: `each outcome applies to its event (${handler})`,
    handler,
    ...EVERY_OUTCOME,
    outcome: AFTER_EVERY_OUTCOME,
  })),
  {
    title: "the log of a split points to fail and consume, because Promise.all leaves work running",
    handler: "all",
    events: events(100),
    always: { e0: "throw" },
    outcome: {
      states: { "DELIVERED 1": 99, "RETRYING 1": 1 },
      log: /\bsplit\b(?=.*\bfail\b)(?=.*\bconsume\b)/,
    },
    exceptions: { overlaps: true },
  },
  {
    title: "a handler that commits its marks and returns a postponement gets its events rejected",
    handler: "markAndReturnError",
    events: events(20),
    once: { e3: "postponeForASecond" },
    outcome: { states: { "FAILED 1": 20 }, attemptErrors: { e3: /weir\.handled/, e19: /weir\.handled/ } },
    exceptions: { committed: ["e0", "e1", "e2", "e3"] },
  },
  {
    title: "a handler that rolls its marks back and returns a postponement keeps working",
    handler: "markAndRollBack",
    events: events(8),
    always: { e3: "postponeForAnHour" },
    outcome: { states: { "DELIVERED 1": 7, "PENDING 0": 1 }, errors: 0 },
  },
  {
    title: "each type goes to its handler, and an event without one fails its attempt",
    handler: "byType",
    events: ["placed", "paid", "lost", "constructor"].map((type) => ({ id: type, type })),
    outcome: { states: { "DELIVERED 1": 2, "RETRYING 1": 2 }, attemptErrors: { lost: /handler.*lost/ } },
    exceptions: { withoutHandler: ["lost", "constructor"] },
  },
  {
    title: 'the handler of "*" gets the other types',
    handler: "byTypeOrAny",
    events: ["placed", "paid", "lost"].map((type) => ({ id: type, type })),
    outcome: { states: { "DELIVERED 1": 3 } },
  },
];

/** One event's trouble costs the others little. */
const TROUBLE: readonly Scenario[] = [
  {
    title: "while a call hangs, its events use no further attempt, do not spin, and become late",
    subscription: { leaseMs: SHORT_LEASE_MS, retriesAtOnce: true },
    events: events(20),
    handler: "loop",
    options: { maxLeaseMs: 1_500 },
    once: { e0: "hang" },
    steps: [
      "backdate",
      { until: { minRequests: { ReleaseDeliveries: 1 }, states: { "RETRYING 1": 20 }, late: 20 } },
      { publish: [{ id: "other" }] },
    ],
    outcome: {
      states: { "RETRYING 1": 20, "DELIVERED 1": 1 },
      calls: [20, 1],
      late: 20,
      maxRequests: { PullDeliveries: 30 },
    },
  },
  {
    title: "with turns, a failing customer leaves the others their batches",
    subscription: { hasTurns: true },
    events: eventsOf(["a", "b", "c"], 30),
    handler: "bulk",
    options: { maxSize: 30 },
    always: allWith("throw", eventsOf(["a"], 30)),
    outcome: { states: { "DELIVERED 1": 60, "RETRYING 1": 30 }, maxGoodCalls: 15 },
  },
  {
    title: "a handler that postpones its whole batch keeps the batch size",
    events: events(60),
    handler: "bulkBehindRateLimit",
    options: { maxSize: 20, maxWaitMs: HOUR_MS },
    outcome: { states: { "DELIVERED 1": 60 }, calls: [20, 20, 20, 20, 20, 20], errors: 0 },
  },
  {
    title: "fail takes each outcome, without a split",
    handler: "failByName",
    ...EVERY_OUTCOME,
    outcome: { ...AFTER_EVERY_OUTCOME, calls: [10, 1] },
  },
  {
    title: "fail with a postponement of the whole batch postpones all",
    handler: "failByName",
    events: events(10),
    once: { e3: "postponeWholeBatch" },
    outcome: { states: { "PENDING 0": 10 }, calls: [10], errors: 0 },
  },
  {
    title: "fail applies even if the handler then throws",
    handler: "failByNameAndThrow",
    events: events(10),
    always: { e3: "reject" },
    outcome: { states: { "DELIVERED 1": 9, "FAILED 1": 1 }, callsWith: { e3: 1 }, errors: 1 },
  },
  {
    title: "after fail, the later events of an ordered key wait, and use no attempt",
    subscription: { ordered: true },
    events: eventsOf(["a", "b"], 6),
    handler: "failByName",
    once: { a2: "throw" },
    steps: [{ until: { states: { "DELIVERED 1": 8, "RETRYING 1": 1, "PENDING 0": 3 } } }, "retryNow"],
    outcome: { states: { "DELIVERED 1": 11, "DELIVERED 2": 1 }, callsWith: { b5: 1 }, errors: 1 },
  },
  {
    title: "a split gives an error or outcome only to the events that cause it",
    events: events(200),
    handler: "bulk",
    options: { maxSize: 200 },
    always: { e0: "throw", e1: "throw", e50: "reject", e51: "reject", e199: "postponeForAnHour" },
    outcome: {
      states: { "DELIVERED 1": 195, "RETRYING 1": 2, "FAILED 1": 2, "PENDING 0": 1 },
      maxCalls: 69,
      errors: 4,
    },
  },
  {
    title: "an ordered key keeps its order through a split and a retry",
    subscription: { ordered: true },
    events: eventsOf(["a"], 40),
    handler: "bulk",
    options: { maxSize: 16, concurrency: 3 },
    always: { a7: "throw" },
    steps: [
      { until: { states: { "DELIVERED 1": 7, "RETRYING 1": 1, "PENDING 0": 32 } } },
      "repair",
      "retryNow",
    ],
    outcome: { states: { "DELIVERED 1": 39, "DELIVERED 2": 1 }, largestCall: 16 },
  },
  {
    title: "an outage takes about one call for each attempt, and full batches return after it",
    // Batches grow back over several pulls, and a small backlog can run out before one is full.
    events: events(64),
    handler: "bulk",
    options: { maxSize: 8 },
    always: allWith("throw", events(64)),
    steps: [{ until: { states: { "RETRYING 1": 64 }, maxCalls: 69 } }, "repair", "retryNow"],
    outcome: { states: { "DELIVERED 2": 64 }, largestCall: 8 },
  },
  {
    title: "a batch that hangs is abandoned, and the next one takes its place",
    events: events(160),
    handler: "bulk",
    options: { maxSize: 150, maxLeaseMs: 1_500 },
    once: { e0: "hang" },
    outcome: { states: { "DELIVERED 1": 10, leased: 150 } },
  },
];

/** A stop is a stop. */
const STOPS: readonly Scenario[] = [
  {
    title: "a pause that comes between two extensions stops a batch that waits",
    events: [],
    handler: "bulk",
    options: { maxWaitMs: 6_000 },
    steps: [{ publish: events(2) }, { until: { states: { leased: 2 } } }, "pause"],
    outcome: { states: { "PENDING 0": 2 }, calls: [] },
  },
  {
    title: "a pause gives back a batch that waits, and it is handled after the pause",
    subscription: { leaseMs: SHORT_LEASE_MS },
    events: events(2),
    handler: "bulk",
    options: { maxSize: 3, maxWaitMs: HOUR_MS },
    steps: [
      { until: { states: { leased: 2 } } },
      "pause",
      { until: { states: { "PENDING 0": 2 }, calls: [] } },
      { publish: [{ id: "last" }] },
      "resume",
    ],
    outcome: { states: { "DELIVERED 1": 3 }, calls: [3] },
  },
  {
    title: "a pause lets a running handler finish",
    subscription: { leaseMs: SHORT_LEASE_MS },
    events: events(2),
    handler: "loopObeyingSignal",
    once: { e0: "hang" },
    steps: [{ until: { hangs: 1 } }, "pause", { until: { minRequests: { ExtendLeases: 2 } } }, "endHangs"],
    outcome: { states: { "DELIVERED 1": 2 }, calls: [2], errors: 0 },
  },
  {
    title: "a partial batch waits for longer than its lease, and a stop gives it back",
    subscription: { leaseMs: SHORT_LEASE_MS },
    events: events(5),
    handler: "bulk",
    options: { maxSize: 8, maxWaitMs: HOUR_MS },
    steps: [
      { until: { minRequests: { ExtendLeases: 4 } } },
      { publish: eventsOf(["more"], 5) },
      { until: { states: { "DELIVERED 1": 8, leased: 2 }, maxRequests: { ReleaseDeliveries: 0 } } },
      "stop",
    ],
    outcome: { states: { "DELIVERED 1": 8, "PENDING 0": 2 }, calls: [8] },
  },
  {
    title: "a stop gives back a partial batch of a subscription that forbids prefetching",
    subscription: { coalesce: true },
    events: events(2),
    handler: "bulk",
    options: { maxWaitMs: HOUR_MS },
    steps: [{ until: { states: { leased: 2 } } }, "stop"],
    outcome: { states: { "PENDING 0": 2 }, calls: [] },
  },
  {
    title: "a stop while Weir is briefly unreachable is not taken for a crash",
    events: events(1),
    handler: "one",
    steps: [{ until: { states: { "DELIVERED 1": 1 }, consumers: 1 } }, "stopDuringOutage"],
    outcome: { consumers: 0 },
  },
];

/** The scenarios without the option `inbox`. */
export const SCENARIOS: readonly Scenario[] = [...TROUBLE, ...STOPS, ...RESULTS];
