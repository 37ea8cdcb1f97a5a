import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { pathToFileURL } from "node:url";

import type * as Sdk from "../../sdk/node.ts";
import type * as OutboxSdk from "../../sdk/outbox.ts";
import { openPool } from "../../test/support/postgres/query.ts";
import { reply, taskOptions } from "../support/child-task.ts";
import type { ConsumerOptions } from "./consumer-task.ts";

// A process that runs a consumer for each message, and answers with its rate. handlers-task.py does the same in Python.

export interface TaskOptions extends Pick<ConsumerOptions, "root" | "baseUrl" | "token"> {
  /** The application's database, if a turn uses one. */
  readonly databaseUrl: string | undefined;
}

export interface Turn extends Pick<ConsumerOptions, "subscription" | "options"> {
  /** How many events it times. It begins after a quarter as many, when the consumer has found its pace. */
  readonly events: number;
  /** How long the handlers take, one after another, or how they insert a row for each event. */
  readonly work: readonly number[] | "inbox" | "batch inbox" | "own transaction";
}

export interface TurnResult {
  readonly perSecond: number;
  /** All events of the turn, including those that were not timed. */
  readonly handled: number;
  /** The process's CPU time for all those events. */
  readonly cpuSeconds: number;
}

const INSERT = "insert into invoice (event_id) values ($1)";

const { root, baseUrl, token, databaseUrl = "" } = await taskOptions<TaskOptions>();
const load = (file: string): Promise<unknown> => import(pathToFileURL(join(root, file)).href);
const client = ((await load("sdk/node.ts")) as typeof Sdk).createWeirClient({ baseUrl, token });
const { createInbox } = (await load("sdk/outbox.ts")) as typeof OutboxSdk;
const pool = openPool(databaseUrl, 10);

/** What an application would write without the inbox. It has none of the inbox's timeouts and checks. */
async function insertOnce({ source, id }: Sdk.PlainEvent): Promise<void> {
  const tx = await pool.connect();
  try {
    await tx.query("begin");
    const { rowCount } = await tx.query("insert into seen values ($1, $2) on conflict do nothing", [
      source,
      id,
    ]);
    if (rowCount === 1) await tx.query(INSERT, [id]);
    await tx.query("commit");
  } finally {
    tx.release();
  }
}

/** Runs the turn's consumer, which calls `countHandled` with the number of events that each handler has finished. */
function consume(turn: Turn, signal: AbortSignal, countHandled: (count: number) => void): Promise<void> {
  const { subscription, work } = turn;
  const options = { ...turn.options, signal };
  if (typeof work !== "string") {
    let begun = 0;
    async function wait(): Promise<void> {
      const ms = work[begun++ % work.length] as number;
      if (ms > 0) await sleep(ms);
      countHandled(1);
    }
    return client.consume(subscription, wait, options);
  }
  if (work === "own transaction")
    return client.consume(subscription, (event) => insertOnce(event).then(() => countHandled(1)), options);
  const withInbox = { ...options, inbox: createInbox(pool, { name: subscription }) };
  if (work === "inbox")
    return client.consume(
      subscription,
      ({ id }, { tx }) => tx.query(INSERT, [id]).then(() => countHandled(1)),
      withInbox,
    );
  return client.consumeBatch(
    subscription,
    async (events, _, { tx }) => {
      await tx.query("insert into invoice (event_id) select unnest($1::text[])", [
        events.map(({ id }) => id),
      ]);
      countHandled(events.length);
    },
    withInbox,
  );
}

async function take(turn: Turn): Promise<void> {
  const [stopping, cpuBefore] = [new AbortController(), process.cpuUsage()];
  let [handled, perSecond] = [0, 0];
  let start: { readonly handled: number; readonly at: number } | undefined;
  await consume(turn, stopping.signal, (count) => {
    handled += count;
    if (handled >= turn.events / 4) start ??= { handled, at: performance.now() };
    if (start === undefined || handled - start.handled < turn.events || stopping.signal.aborted) return;
    perSecond = ((handled - start.handled) * 1_000) / (performance.now() - start.at);
    stopping.abort();
  });
  const { user, system } = process.cpuUsage(cpuBefore);
  reply({ perSecond, handled, cpuSeconds: (user + system) / 1e6 } satisfies TurnResult);
}

process.on("disconnect", () => process.exit());
process.on("message", (turn: Turn) => void take(turn));
reply({});
