import pg from "pg";

import { describeRatio, printRow } from "../support/report.ts";
import { alternate, describeRates, ratiosOf } from "../support/rounds.ts";
import { type DeliveryPlatform } from "./platform.ts";
import { startReceiver } from "./receiver.ts";

const DEAD_ROWS = 360_000;

// They are due before the backlog, so they lie in front of it in the index.
const INSERT = `
insert into delivery.delivery (subscription, source, event_id, occurred_at, event_hash, data_size, due_at)
select key, '/finished', n, now(), lpad(to_hex(n), 32, '0')::uuid, 0, now() - interval '1 hour'
from delivery.subscription, generate_series(1, ${DEAD_ROWS}) as n where 'subscriptions/' || id = $1`;

const FINISH = `
update delivery.delivery set state = 'DELIVERED', due_at = null, finished_at = now()
where source = '/finished' and due_at is not null`;

/** Compares draining a backlog as usual with draining it behind finished deliveries that a long-running transaction keeps. */
export async function compareOldSnapshot(
  weir: DeliveryPlatform,
  rounds: number,
  backlog: number,
): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const receiver = stack.use(await startReceiver());
  const connect = async (): Promise<pg.Client> => {
    const client = new pg.Client(weir.platform.databaseUrl);
    await client.connect();
    return stack.adopt(client, () => client.end());
  };
  const [writer, dump] = [await connect(), await connect()];

  async function drain(hasSnapshot: boolean): Promise<number> {
    const name = await weir.subscribe(receiver.url("fast"), backlog);
    if (hasSnapshot) {
      await writer.query(INSERT, [name]);
      await dump.query("begin isolation level repeatable read; select 1");
      await writer.query(FINISH);
      await writer.query("checkpoint");
    }
    await weir.analyze();
    await weir.clients.subscriptions.resumeSubscription({ name });
    const { perSecond } = await receiver.arrivals(backlog);
    if (hasSnapshot) {
      await dump.query("rollback");
      // Otherwise autovacuum would do it during the next round.
      await writer.query("vacuum delivery.delivery");
    }
    return perSecond;
  }

  const rates = await alternate(rounds, { usual: () => drain(false), snapshot: () => drain(true) });
  const ratio = ratiosOf(rates.snapshot, rates.usual);
  printRow({
    what: `delivery rate with ${DEAD_ROWS.toLocaleString("en")} dead rows during a long-running transaction`,
    measured: describeRates(rates.snapshot, "deliveries"),
    baseline: describeRates(rates.usual, "deliveries"),
    ratio: describeRatio(ratio),
    target: "≥ 50 %",
    isMet: ratio.median >= 0.5,
  });
}
