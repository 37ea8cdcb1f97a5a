import { allWith, events, type Scenario, withInbox } from "./scenario.ts";

// The inbox's scenarios whose results depend most on the database library. With inbox-table.ts, they are its conformance suite.

/** The scenarios that every library runs in the slow tier. */
export const LIBRARY_SCENARIOS: readonly Scenario[] = withInbox([
  {
    title: "what a failed handler has taken from tx can no longer write",
    subscription: { retriesAtOnce: true },
    events: events(1),
    once: { e0: "prepareAndThrow" },
    steps: [{ until: { states: { DELIVERED: 1 } } }, "endHangs"],
    outcome: { refusedWrites: 1 },
  },
  {
    title: "what an abandoned handler has taken from tx can no longer write",
    subscription: { retriesAtOnce: true },
    options: { maxLeaseMs: 1_500 },
    events: events(1),
    once: { e0: "prepareAndHang" },
    steps: [{ until: { states: { DELIVERED: 1 } } }, "endHangs"],
    outcome: { refusedWrites: 1 },
  },
  {
    title: "two consumers on one client leave it a connection",
    events: events(24),
    consumers: 2,
    always: allWith("queryPool", events(24)),
    outcome: { states: { "DELIVERED 1": 24 }, errors: 0 },
  },
]);

/** For the libraries with queries that a handler can return without running them. */
export const UNRUN_QUERY_SCENARIOS: readonly Scenario[] = withInbox([
  {
    title: "a returned query that never ran fails the attempt",
    events: events(2),
    always: { e0: "returnUnrunQuery" },
    outcome: { states: { "RETRYING 1": 1, "DELIVERED 1": 1 }, attemptErrors: { e0: /execute|await/ } },
  },
]);

/** For the libraries that reveal why a connection was closed. */
export const SESSION_END_SCENARIOS: readonly Scenario[] = withInbox([
  {
    title: "the attempt has PostgreSQL's reason for ending the session",
    events: events(1),
    once: { e0: "hang" },
    steps: [{ until: { hangs: 1 } }, "killConnections", "endHangs"],
    outcome: { states: { "RETRYING 1": 1 }, attemptErrors: { e0: /terminating connection/ } },
  },
]);

/** For a driver that closes its pool right after `consume`, as an application does. */
export const SHUTDOWN_SCENARIOS: readonly Scenario[] = withInbox(
  (["hang", "hangInSql"] as const).map((fault) => ({
    title: `the pool closes right after a stop has abandoned a handler (${fault})`,
    options: { stopTimeoutMs: 100 },
    events: events(1),
    once: { e0: fault },
    steps: [{ until: { hangs: 1 } }, "stop"],
    outcome: { calls: [1] },
  })),
);

/** These wait for the inbox's time limits, so they belong to the release tier. */
export const OUTAGE_SCENARIOS: readonly Scenario[] = withInbox([
  {
    title: "a COMMIT without a reply frees its permit, and the retry skips the work",
    subscription: { retriesAtOnce: true },
    events: [],
    poolSize: 2,
    steps: ["loseCommitReplies", { publish: events(1) }, { until: { error: /database/i } }, "repairDatabase"],
    outcome: { states: { DELIVERED: 1 }, calls: [1] },
  },
  {
    title: "connection attempts that hang use no attempt, and the consumer recovers",
    events: [],
    steps: [
      "hangConnections",
      "killConnections",
      { publish: events(9) },
      { until: { error: /database/i } },
      "repairDatabase",
    ],
    outcome: { states: { "DELIVERED 1": 9 } },
  },
  {
    title: "a small pool costs no attempt, and at most one rollback",
    events: events(40),
    poolSize: 5,
    always: allWith("queryPool", events(40)),
    outcome: { states: { "DELIVERED 1": 40 }, maxCalls: 41 },
  },
]);
