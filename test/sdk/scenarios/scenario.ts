// The columns of the table of scenarios. A scenario is only data, so that it means the same for every SDK.

/** A handler that both drivers have. `handlers.ts` says what each does. */
export type HandlerName =
  | "one"
  | "oneReturningError"
  | "oneObeyingSignal"
  | "byType"
  | "byTypeOrAny"
  | "loop"
  | "loopObeyingSignal"
  | "bulk"
  | "bulkReturningError"
  | "bulkBehindRateLimit"
  | "map"
  | "nestedMap"
  | "all"
  | "allSettled"
  | "listOfErrors"
  | "batchItemFailures"
  | "rowsWithStatus"
  | "failByName"
  | "failByNameAndThrow"
  | "markAndReturnError"
  | "markAndRollBack";

/** What goes wrong in the work on an event. In a transaction, it happens after the work has written its rows. */
export type Fault =
  | "throw"
  | "reject"
  | "retryAtOnce"
  | "postponeForAnHour"
  | "postponeForASecond"
  | "postponeWholeBatch"
  | "beSlow"
  /** Lasts until the step "endHangs". */
  | "hang"
  /** Also notes when the handler's signal aborts, but does not obey it. */
  | "hangWatchingSignal"
  | "hangInSql"
  | "runBadSql"
  | "catchSqlError"
  | "commit"
  | "commitAndThrow"
  | "rollBack"
  | "queryPool"
  /** First gives the other handlers time to take their connections. */
  | "queryFullPool"
  /** Holds a lock on a row that all handlers share meanwhile. */
  | "lockAndQueryFullPool"
  /** Leaves a task behind, which uses `tx` and `record` after the step "endHangs". */
  | "writeLater"
  | "hangAndWriteLater"
  /** Takes a query builder, a model or a cursor from `tx`, and writes with it after the step "endHangs". */
  | "prepareAndThrow"
  | "prepareAndHang"
  /** Does no work, and returns a query that it has not run. */
  | "returnUnrunQuery";

/** An event. With an ordered subscription or turns, its subject is its key or group. */
export interface TestEvent {
  readonly id: string;
  readonly subject?: string;
  readonly type?: string;
}

/** What a driver needs to run a consumer. */
export interface Consumer {
  readonly handler: HandlerName;
  readonly options?: {
    readonly concurrency?: number;
    readonly maxLeaseMs?: number;
    /** The TypeScript driver then also closes its pool as soon as the consumer has stopped. */
    readonly stopTimeoutMs?: number;
    readonly maxSize?: number;
    /** Default 0. */
    readonly maxWaitMs?: number;
  };
  /** Whether it has the option `inbox`. */
  readonly inbox?: boolean;
  /** How many consumers share the pool, each with an inbox object of its own. Default 1. */
  readonly consumers?: number;
  /** Default 10. */
  readonly poolSize?: number;
  /** Whether the inbox gets the option `pool`, if the library hides its pg pool. */
  readonly namesPool?: boolean;
  /** The faults that happen in all work on an event, by its id. */
  readonly always?: Readonly<Record<string, Fault>>;
  /** The faults that happen only the first time. */
  readonly once?: Readonly<Record<string, Fault>>;
}

/** What a scenario waits for, or expects at its end. */
export interface Outcome {
  /** All deliveries by state and attempts, such as `{ "DELIVERED 1": 5, leased: 2 }`. Without a number, any attempts match. */
  readonly states?: Readonly<Record<string, number>>;
  /** The size of each call of the handler. */
  readonly calls?: readonly number[];
  readonly maxCalls?: number;
  /** The most calls without an event that always fails. */
  readonly maxGoodCalls?: number;
  /** The size of the largest call since the step "repair". */
  readonly largestCall?: number;
  /** How many calls had an event, by its id. */
  readonly callsWith?: Readonly<Record<string, number>>;
  /** How often `onError` was called. */
  readonly errors?: number;
  /** Matches one of the errors that `onError` got. */
  readonly error?: RegExp;
  /** Matches the error that Weir has recorded for an event's latest attempt, by its id. */
  readonly attemptErrors?: Readonly<Record<string, RegExp>>;
  /** Matches what the driver's process has logged. */
  readonly log?: RegExp;
  /** How many hangs have begun. */
  readonly hangs?: number;
  /** How many signals of the fault "hangWatchingSignal" have aborted. */
  readonly aborts?: number;
  /** How often the work on an event began while earlier work on it was still running. */
  readonly overlaps?: number;
  /** How many steps "queryElsewhere" have finished. */
  readonly queriesElsewhere?: number;
  /** The most sessions that the consumer's pool has in the database. */
  readonly maxConnections?: number;
  /** How many uses of `tx` or `record` by the fault "writeLater" have thrown. */
  readonly refusedWrites?: number;
  /** The fewest requests, by the name of the method. */
  readonly minRequests?: Readonly<Record<string, number>>;
  readonly maxRequests?: Readonly<Record<string, number>>;
  /** How many deliveries Weir counts as late. */
  readonly late?: number;
  /** How many consumers Weir lists. One that is listed and never comes back is reported as crashed. */
  readonly consumers?: number;
}

/** Something that the test does. */
export type Step =
  | { readonly until: Outcome }
  | { readonly publish: readonly TestEvent[] }
  /** Starts another consumer, after the step "stop". */
  | { readonly start: Consumer }
  /** Another transaction marks an event as handled, and stays open. */
  | { readonly lockMark: string }
  | "unlockMark"
  /** The application starts a query of this many seconds on the consumer's pool. */
  | { readonly queryElsewhere: number }
  /** The application takes a connection from its pg pool for LISTEN, and keeps it. */
  | "listen"
  /** The end of an ALTER ROLE statement for the consumer's role, which no other scenario has. */
  | { readonly alterRole: string }
  /** The consumer has begun on another server. Its connections to that close, and new ones reach the application's. */
  | "switchServer"
  | "endHangs"
  /** No more faults happen. */
  | "repair"
  | "pause"
  | "resume"
  | "retryNow"
  /** Queues every delivery again. */
  | "sendAgain"
  /** Makes it seem that the deliveries were queued an hour ago. */
  | "backdate"
  | "killConnections"
  /** New connections to the handlers' database are accepted, and never answered. */
  | "hangConnections"
  /** The next connection that sends COMMIT gets no more replies. */
  | "loseCommitReplies"
  /** Ends those two faults. The connections that hang stay so. */
  | "repairDatabase"
  | "stop"
  /** Ends the hangs as soon as the stop has begun. */
  | "stopAndEndHangs"
  /** Weir cannot be reached until 300 ms after the consumer has first tried to report its stop. */
  | "stopDuringOutage";

/** A row of the table. The runner publishes its events, starts its consumer, takes its steps and waits for its outcome. */
export interface Scenario extends Consumer {
  readonly title: string;
  readonly subscription?: {
    readonly ordered?: boolean;
    readonly hasTurns?: boolean;
    readonly coalesce?: boolean;
    /** Default: an hour. */
    readonly leaseMs?: number;
    /** Whether it makes five retries at once. Default: one after an hour. */
    readonly retriesAtOnce?: boolean;
  };
  /** Consumers of another subscription on the same pool, which has this many events. Their handlers hang, and are not in the ledger. */
  readonly neighbours?: { readonly count: number; readonly events: number };
  /** The number of connections of a PgBouncer in transaction mode between the pool and the database. */
  readonly poolerSize?: number;
  /** Whether the slow tier leaves this row of pool-table.ts out, because it waits long and varies another row. */
  readonly isReleaseOnly?: boolean;
  readonly events: readonly TestEvent[];
  readonly steps?: readonly Step[];
  readonly outcome: Outcome;
  /** The rules of the ledger that its handler breaks in a way that no SDK can prevent. */
  readonly exceptions?: {
    /** Work on an event goes on after the call has ended. */
    readonly overlaps?: boolean;
    /** Events whose attempt fails although no handler is called. */
    readonly withoutHandler?: readonly string[];
    /** Events whose work is committed, although they are not delivered. */
    readonly committed?: readonly string[];
  };
}

export const HOUR_MS = 3_600_000;
/** For scenarios that wait for a lease to expire. A busy machine still extends it in time. */
export const SHORT_LEASE_MS = 6_000;

/** Events with the ids e0, e1 and so on. */
export const events = (length: number): TestEvent[] => Array.from({ length }, (_, at) => ({ id: `e${at}` }));

/** Events of several subjects in rotation, such as a0, b0, a1, b1. */
export const eventsOf = (subjects: readonly string[], each: number): TestEvent[] =>
  events(each).flatMap((_, at) => subjects.map((subject) => ({ id: `${subject}${at}`, subject })));

/** Gives all these events the same fault. */
export const allWith = (fault: Fault, list: readonly TestEvent[]): Record<string, Fault> =>
  Object.fromEntries(list.map(({ id }) => [id, fault]));

/** Gives these rows the option `inbox` and the handler "one". */
export const withInbox = (rows: readonly Omit<Scenario, "handler">[]): Scenario[] =>
  rows.map((row) => ({ inbox: true, handler: "one", ...row, title: `with the inbox, ${row.title}` }));
