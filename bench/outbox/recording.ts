import { type Platform } from "../../test/faults/platform.ts";
import { describeRatio, printRow } from "../support/report.ts";
import { alternate, describeRates, ratiosOf } from "../support/rounds.ts";
import { createApplication, PAYLOAD } from "./application.ts";

const WRITERS = 16;
const ROUND_MS = 1_000;

const TABLES = `
create table orders (id bigint primary key generated always as identity, customer text not null, details jsonb not null);
create table log (
  id bigint primary key generated always as identity, time timestamptz not null default now(),
  type text not null, source text not null, data jsonb, subject text
)`;
const INSERT_ORDER = "insert into orders (customer, details) values ($1, $2)";
const INSERT_LOG = "insert into log (type, source, data, subject) values ($1, $2, $3, $4)";
const RECORD_EVENT = "select weir.record_event($1, $2, $3, $4)";

/** Compares a business transaction that records an event with one that inserts into a log table. Nothing is relayed. */
export async function compareRecording(platform: Platform, rounds: number): Promise<void> {
  await using application = await createApplication(platform, "recording", WRITERS);
  const { pool } = application;
  await pool.query(TABLES);

  async function measure(statement: string, notifies: boolean): Promise<number> {
    await pool.query(`truncate orders, log, weir.outbox; select weir.set_notify(${String(notifies)})`);
    const clients = await Promise.all(Array.from({ length: WRITERS }, () => pool.connect()));
    let count = 0;
    const began = performance.now();
    await Promise.all(
      clients.map(async (client) => {
        using _release = { [Symbol.dispose]: () => client.release() };
        while (performance.now() - began < ROUND_MS) {
          const customer = `customers/${count++ % 5_000}`;
          await client.query("begin");
          await client.query(INSERT_ORDER, [customer, PAYLOAD]);
          await client.query(statement, ["order.placed", "/shop", PAYLOAD, customer]);
          await client.query("commit");
        }
      }),
    );
    return (count * 1_000) / (performance.now() - began);
  }

  const rates = await alternate(rounds, {
    log: () => measure(INSERT_LOG, false),
    notify: () => measure(RECORD_EVENT, true),
    polling: () => measure(RECORD_EVENT, false),
  });
  for (const [mode, ours] of [
    ["with NOTIFY", rates.notify],
    ["without NOTIFY, for polling", rates.polling],
  ] as const) {
    const ratio = ratiosOf(ours, rates.log);
    printRow({
      what: `${WRITERS} writers that insert an order and call record_event, ${mode}`,
      measured: describeRates(ours, "transactions"),
      baseline: `${describeRates(rates.log, "transactions")}: a plain insert into a log table instead`,
      ratio: describeRatio(ratio),
      target: "≥ 85 %",
      isMet: ratio.median >= 0.85,
    });
  }
}
