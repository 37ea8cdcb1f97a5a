import { allWith, events, type Scenario, type Step, withInbox } from "./scenario.ts";

// The part of the inbox's conformance suite that is about the application's pool and its database server. The rows count
// the handler's calls, because an external call cannot be rolled back.

/** The inbox waits at most five seconds for a spare connection, so a query of this many seconds looks like a deadlock. */
const SLOW_QUERY_S = 8;

/** For every library. */
export const SHARING_SCENARIOS: readonly Scenario[] = withInbox([
  {
    title: "a quick consumer keeps working beside a slow one",
    neighbours: { count: 1, events: 25 },
    events: [],
    steps: [
      { until: { hangs: 8 } },
      { publish: events(50) },
      { until: { states: { DELIVERED: 50 } } },
      "endHangs",
    ],
    outcome: { states: { "DELIVERED 1": 50 }, maxCalls: 50, errors: 0 },
  },
  {
    title: "twenty idle consumers cost a busy one only one permit",
    neighbours: { count: 20, events: 0 },
    events: events(9),
    once: allWith("hang", events(9)),
    steps: [{ until: { hangs: 8 } }, "endHangs"],
    outcome: { states: { "DELIVERED 1": 9 }, maxCalls: 9, errors: 0 },
  },
]);

/** For a pool whose size the inbox knows. Its two connections give one permit. */
export const PERMIT_SCENARIOS: readonly Scenario[] = withInbox([
  {
    title: "the wait for a permit is no error, and does not count towards the maximum lease",
    isReleaseOnly: true,
    namesPool: true,
    poolSize: 2,
    neighbours: { count: 1, events: 1 },
    options: { maxLeaseMs: 5_000 },
    events: [],
    steps: [
      { until: { hangs: 1 } },
      { publish: events(1) },
      { until: { minRequests: { ReleaseDeliveries: 1 }, calls: [] } },
      "endHangs",
    ],
    outcome: { states: { "DELIVERED 1": 1 }, calls: [1], errors: 0 },
  },
  {
    title: "a permit that is freed during a shutdown starts no handler",
    namesPool: true,
    poolSize: 2,
    events: events(3),
    once: allWith("hang", events(3)),
    steps: [{ until: { hangs: 1, states: { leased: 3 } } }, "stopAndEndHangs"],
    outcome: { states: { "DELIVERED 1": 1, "PENDING 0": 2 }, calls: [1], errors: 0 },
  },
]);

/** Nine handlers hold their connections, and the application holds the tenth. Then the handlers suffer their faults. */
function deadlock(
  title: string,
  faults: NonNullable<Scenario["always"]>,
  ...steps: Step[]
): Omit<Scenario, "handler"> {
  return {
    title: `a deadlock clears ${title}`,
    isReleaseOnly: true,
    namesPool: true,
    events: [],
    always: faults,
    steps: ["listen", { publish: events(18) }, ...steps],
    outcome: { states: { "DELIVERED 1": 18 }, maxCalls: 18, errors: 0, maxConnections: 10 },
  };
}

const QUERY_POOL = allWith("queryFullPool", events(18));

/** For the libraries on a pg pool, which can exceed its size. */
export const PG_POOL_SCENARIOS: readonly Scenario[] = withInbox([
  ...[1, 2].map((count) => ({
    title: `a pool that is busy with ${count === 1 ? "a slow query" : "several slow queries"} causes no rollback`,
    isReleaseOnly: count > 1,
    namesPool: true,
    events: events(9),
    once: allWith("hang", events(9)),
    steps: [
      { until: { hangs: 9 } },
      ...Array.from({ length: count }, () => ({ queryElsewhere: SLOW_QUERY_S })),
      { until: { queriesElsewhere: count } },
      "endHangs" as const,
    ],
    outcome: { states: { "DELIVERED 1": 9 }, maxCalls: 9, errors: 0, maxConnections: 10 },
  })),
  { ...deadlock("if the application listens", QUERY_POOL), isReleaseOnly: false },
  deadlock("if the handlers wait for a row lock", allWith("lockAndQueryFullPool", events(18))),
  deadlock(
    "while one handler is in an external call",
    { ...QUERY_POOL, e0: "hang" },
    { until: { states: { DELIVERED: 17, leased: 1 } } },
    "endHangs",
  ),
  { ...deadlock("with two consumers that each name the pool", QUERY_POOL), consumers: 2 },
  {
    ...deadlock("by a rollback if the role is at its connection limit", QUERY_POOL),
    steps: [{ alterRole: "connection limit 10" }, "listen", { publish: events(18) }],
    outcome: {
      states: { "DELIVERED 1": 18 },
      maxCalls: 19,
      errors: 1,
      error: /connection limit/,
      overlaps: 0,
    },
  },
]);

/** For the libraries on a pg pool, if PgBouncer is installed. */
export const POOLER_SCENARIOS: readonly Scenario[] = withInbox([
  {
    ...deadlock("by a rollback if PgBouncer is exhausted", QUERY_POOL),
    poolerSize: 9,
    steps: [{ publish: events(18) }],
    outcome: { states: { "DELIVERED 1": 18 }, maxCalls: 19, errors: 1, error: /pooler/, overlaps: 0 },
  },
]);

/** For every library. Without the option `pool`, or if the database refuses an extra connection, the inbox has to roll back. */
export const ROLLBACK_SCENARIOS: readonly Scenario[] = withInbox([
  {
    title: "a handler that is rolled back is told so, and keeps its lease until it returns",
    poolSize: 3,
    events: [],
    once: allWith("hangWatchingSignal", events(2)),
    steps: [
      { alterRole: "connection limit 3" },
      { publish: events(2) },
      { until: { hangs: 2 } },
      { queryElsewhere: SLOW_QUERY_S + 2 },
      { until: { queriesElsewhere: 1, aborts: 1, calls: [1, 1], states: { leased: 2 } } },
      "endHangs",
    ],
    outcome: {
      states: { "DELIVERED 1": 2 },
      calls: [1, 1, 1],
      overlaps: 0,
      errors: 1,
      error: /lower the concurrency/,
    },
  },
]);

const READ_ONLY: readonly Step[] = [
  { alterRole: "set default_transaction_read_only = on" },
  "killConnections",
];
const WRITABLE: Step = { alterRole: "reset default_transaction_read_only" };

/** For every library. No connection closes during a handler. */
export const RECOVERY_SCENARIOS: readonly Scenario[] = withInbox([
  {
    title: "a read-only period uses no attempt, and the consumer recovers",
    events: [],
    steps: [...READ_ONLY, { publish: events(9) }, { until: { error: /read-only/ } }, WRITABLE],
    outcome: { states: { "DELIVERED 1": 9 }, maxCalls: 9 },
  },
  {
    title: "connections that the server closes while they are idle use no attempt",
    events: [],
    steps: [
      { alterRole: "set idle_session_timeout = '1s'" },
      { publish: events(9) },
      { until: { states: { DELIVERED: 9 }, maxConnections: 0 } },
      { publish: [{ id: "late" }] },
    ],
    outcome: { states: { "DELIVERED 1": 10 }, maxCalls: 10 },
  },
]);

/** For a handler that marks events in a transaction of its own, and takes a new connection for each. */
export const OWN_TRANSACTION_SCENARIOS: readonly Scenario[] = [
  {
    title: "a read-only period uses no attempt of a handler that marks events itself",
    handler: "markAndRollBack",
    events: [],
    steps: [...READ_ONLY, { publish: events(3) }, { until: { error: /read-only/ } }, WRITABLE],
    outcome: { states: { "DELIVERED 1": 3 } },
  },
];

/** For every library. A connection closes during a handler. */
export const FAILOVER_SCENARIOS: readonly Scenario[] = withInbox([
  {
    title: "a switch to a server that has used the same transaction ids uses no attempt",
    events: events(5),
    once: allWith("hang", events(5)),
    steps: [{ until: { hangs: 5 } }, "switchServer", "endHangs"],
    outcome: { states: { "DELIVERED 1": 5 }, maxCalls: 10, errors: 5, error: /another server/, overlaps: 0 },
  },
  {
    title: "a read-only period that begins during a handler uses no attempt",
    isReleaseOnly: true,
    events: events(1),
    once: { e0: "hang" },
    steps: [{ until: { hangs: 1 } }, ...READ_ONLY, "endHangs", { until: { error: /read-only/ } }, WRITABLE],
    outcome: { states: { "DELIVERED 1": 1 }, calls: [1, 1] },
  },
]);
