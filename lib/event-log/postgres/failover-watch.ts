import { type Database } from "#postgres/db/pool.ts";
import { type Logger } from "#runtime/log.ts";
import { createPeriodicTask } from "#runtime/periodic.ts";

/** An append that the database has confirmed. */
export interface ConfirmedAppend {
  readonly producer: bigint;
  readonly sequence: number;
  /** One of the partitions that it wrote to, and its first offset there. */
  readonly partition: number;
  readonly first: string;
  /** By the database's clock, in seconds since 1970. */
  readonly at: string;
}

/** Notices when a failover or a restore has lost records that this process has acknowledged, and records the loss. */
export interface FailoverWatch extends Disposable {
  /** Starts the checks, unless they are running. */
  start(): void;
  /** Remembers an append in place of the previous one of the same database session. */
  remember(session: string, append: ConfirmedAppend): void;
}

const CHECK_MS = 3_000;
/** A session lasts minutes, so its last append has been checked many times before it is forgotten. */
const MAX_SESSIONS = 32;
const FIELDS = ["producer", "sequence", "partition", "first", "at"] as const;

// SQL: the time of the latest append that is missing and not reported yet. An append that retention has passed is not missing.
const LOST_AT = `(
  select max(to_timestamp(at))
  from unnest($2::int8[], $3::int8[], $4::int4[], $5::int8[], $6::float8[]) as given (${FIELDS.join(", ")})
  join event_log.partition as p on p.topic = $1 and p.partition = given.partition and p.start_offset <= given.first
  where (select true from event_log.batch as b where b.producer = given.producer and b.sequence = given.sequence limit 1) is null
    and not exists (select from consumer.loss_period where topic = $1 and is_failover and until >= to_timestamp(at))
)`;

// A standby that lacks an append may only be behind.
const HAS_NEWS = `
select where not pg_is_in_recovery() and (
  not exists (select from event_log.server_change where server = event_log.current_server()) or ${LOST_AT} is not null
)`;

// It looks for the appends again, because its connection may lead to another server.
const RECORD = `select event_log.record_server_change(), consumer.record_failover_loss($1, ${LOST_AT}) as "isNewLoss"`;

/**
 * A database loses only its latest commits, and a session never changes its server. So if any append is lost, the last one of
 * its session is too. A lost append stays in memory, because a second failover can lose the record of the first.
 *
 * The watch also records a change of server, so that tails learn of a failover even while no worker is running.
 */
export function createFailoverWatch(db: Database, topic: string, log: Logger): FailoverWatch {
  const appends = new Map<string, ConfirmedAppend>();
  const stopped = new AbortController();
  let running: Promise<void> | undefined;

  const task = createPeriodicTask("Checking for a failover", CHECK_MS, log, async () => {
    const values = [topic, ...FIELDS.map((field) => Array.from(appends.values(), (each) => each[field]))];
    if ((await db.probes.query(HAS_NEWS, values)).rowCount === 0) return;
    const { rows } = await db.pool.query<{ isNewLoss: boolean | null }>(RECORD, values);
    if (rows[0]!.isNewLoss === true)
      log.error("PostgreSQL has lost acknowledged events in a failover or a restore", { topic });
  });

  return {
    start: () => void (running ??= task.run(stopped.signal)),
    remember(session, append) {
      appends.set(session, append);
      if (appends.size > MAX_SESSIONS) appends.delete(appends.keys().next().value!);
    },
    [Symbol.dispose]: () => stopped.abort(),
  };
}
