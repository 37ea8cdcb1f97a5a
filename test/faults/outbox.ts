import { randomBytes } from "node:crypto";
import type pg from "pg";

import { WEIR_PRINCIPAL } from "#core/own-events.ts";

import { createRandom } from "../support/random.ts";
import { createKiller, type KillOptions, pause, runTogether, watchProgress } from "../support/kills.ts";
import { type Part, type Platform, type PlatformOptions, startPlatform } from "./platform.ts";
import { openPool, queryOnce } from "../support/postgres/query.ts";
import { untilStored } from "./audit.ts";

/** The parts between an application's commit and the stored event. */
export const OUTBOX_PARTS: readonly Part[] = ["worker", "broker", "application PostgreSQL", "PostgreSQL"];

export interface OutboxOptions extends KillOptions<Part>, Pick<PlatformOptions, "eventLog"> {
  /** The number of transactions. Each inserts one order and records one event. */
  readonly events: number;
}

export interface OutboxResult {
  /** Whether the stored events equal the committed orders exactly, and each key's are in order. */
  readonly isWell: boolean;
  readonly killed: Partial<Record<Part, number>>;
  /** An interrupted transaction lost its connection, and may or may not have committed. */
  readonly transactions: Readonly<Record<"committed" | "rolledBack" | "interrupted", number>>;
  readonly orders: number;
  readonly stored: number;
  /** Events that were published again after a kill, and absorbed. */
  readonly duplicates: number;
  /** Each lists at most 20 order numbers. */
  readonly problems: Readonly<Record<"lost" | "doubled" | "altered" | "invented" | "outOfOrder", number[]>>;
}

const WRITERS = 16;
const KEYS_PER_WRITER = 8;
const ROLLBACK_RATE = 0.1;
/** These transactions wait before they end, so that later sequence numbers commit first. */
const LINGER_RATE = 0.01;
const MAX_EXAMPLES = 20;

/** Records events in business transactions while parts are killed, then compares stored events with committed rows. */
export async function tortureOutbox(options: OutboxOptions): Promise<OutboxResult> {
  await using platform = await startPlatform({
    eventLog: options.eventLog,
    outbox: true,
    env: { WEIR_OUTBOX_RETRY_DELAY: "50ms" },
  });
  await using pool = openPool(platform.applicationUrl, WRITERS + 1);
  await pool.query("create table orders (id integer primary key, note text not null)");
  const failed = new AbortController();
  const { signal } = failed;
  const killer = createKiller(options, 0, signal);
  const random = createRandom(options.seed + 1);
  const transactions = { committed: 0, rolledBack: 0, interrupted: 0 };
  let [next, relayed] = [0, 0];

  /** The share of the transactions that have ended and left nothing in the outbox. */
  async function progress(): Promise<number> {
    const ended = transactions.committed + transactions.rolledBack + transactions.interrupted;
    const pending = await pool.query<{ count: number }>("select count(*)::int from weir.outbox").then(
      ({ rows }) => rows[0]!.count,
      () => Infinity,
    );
    relayed = Math.max(relayed, ended - pending);
    return (ended - pending) / options.events;
  }

  // A key belongs to one writer, so its transactions never overlap and their order is defined.
  async function write(writer: number): Promise<void> {
    for (let id = next++; id < options.events; id = next++) {
      await killer.admit(id / options.events);
      const client = await connect(pool, signal);
      const subject = `customers/${writer}-${random.below(KEYS_PER_WRITER)}`;
      const order = {
        id,
        subject,
        lingers: random.chance(LINGER_RATE),
        rollsBack: random.chance(ROLLBACK_RATE),
      };
      const outcome = await placeOrder(client, order).catch((error: unknown) => {
        if (!isConnectionLoss(error)) failed.abort(error);
        return "interrupted" as const;
      });
      client.release(outcome === "interrupted");
      transactions[outcome] += 1;
    }
  }

  using _watching = watchProgress(() => `${relayed} of ${options.events} transactions`, failed);
  const killed = await runTogether(
    killer.run({ progress, killAndRestart: (part) => platform.killAndRestart(part) }),
    Promise.all(Array.from({ length: WRITERS }, (_, writer) => write(writer))),
    failed,
  );
  while ((await progress()) < 1) await pause(signal);
  await untilStored(platform);
  const verdict = await compare(platform);
  const isWell =
    Object.values(verdict.problems).flat().length === 0 &&
    verdict.orders >= transactions.committed &&
    verdict.orders <= transactions.committed + transactions.interrupted;
  return { isWell, killed, transactions, ...verdict };
}

async function connect(pool: pg.Pool, signal: AbortSignal): Promise<pg.PoolClient> {
  for (;;) {
    const client = await pool.connect().catch(() => undefined);
    if (client !== undefined) return client;
    await pause(signal, 100);
  }
}

async function placeOrder(
  client: pg.PoolClient,
  { id, subject, lingers, rollsBack }: { id: number; subject: string; lingers: boolean; rollsBack: boolean },
): Promise<"committed" | "rolledBack"> {
  const note = randomBytes(16 + (id % 64)).toString("hex");
  await client.query("begin");
  await client.query("insert into orders values ($1, $2)", [id, note]);
  await client.query("select weir.record_event('order.placed', '/shop', $1, $2)", [{ id, note }, subject]);
  if (lingers) await client.query("select pg_sleep(0.05)");
  await client.query(rollsBack ? "rollback" : "commit");
  return rollsBack ? "rolledBack" : "committed";
}

/** An error with any other SQLSTATE means that recording an event failed the application's transaction. */
function isConnectionLoss(error: unknown): boolean {
  const { severity, code = "" } = error as Partial<pg.DatabaseError>;
  return severity === undefined || /^(08|57P)/.test(code);
}

async function compare(
  platform: Platform,
): Promise<Omit<OutboxResult, "isWell" | "killed" | "transactions">> {
  const orders = await queryOnce<{ id: number; note: string }>(
    platform.applicationUrl,
    "select * from orders",
  );
  const events = await queryOnce<{ subject: string; data: { id: number; note: string } }>(
    platform.databaseUrl,
    `select subject, convert_from(data, 'UTF8')::json as data from events.event
    where principal <> '${WEIR_PRINCIPAL}' order by partition, "offset"`,
  );
  const problems: OutboxResult["problems"] = {
    lost: [],
    doubled: [],
    altered: [],
    invented: [],
    outOfOrder: [],
  };
  const report = (kind: keyof typeof problems, id: number): void => {
    if (problems[kind].length < MAX_EXAMPLES) problems[kind].push(id);
  };
  const notes = new Map(orders.map(({ id, note }) => [id, note]));
  const seen = new Set<number>();
  const lastOfKey = new Map<string, number>();
  for (const { subject, data } of events) {
    if (!notes.has(data.id)) report("invented", data.id);
    else if (notes.get(data.id) !== data.note) report("altered", data.id);
    if (seen.has(data.id)) report("doubled", data.id);
    if (data.id < (lastOfKey.get(subject) ?? 0)) report("outOfOrder", data.id);
    seen.add(data.id);
    lastOfKey.set(subject, data.id);
  }
  for (const { id } of orders) if (!seen.has(id)) report("lost", id);
  const [log] = await queryOnce<{ duplicates: number }>(
    platform.databaseUrl,
    "select (coalesce(sum(next_offset), 0) - (select count(*) from events.event))::int as duplicates from consumer.checkpoint",
  );
  return { orders: orders.length, stored: events.length, duplicates: log!.duplicates, problems };
}
