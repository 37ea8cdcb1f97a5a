import { createOutbox } from "../../sdk/outbox.ts";
import { type Platform } from "../../test/faults/platform.ts";
import { openPool } from "../../test/support/postgres/query.ts";
import { startServer } from "../support/child-task.ts";
import { alternate, printRatio, timed } from "../support/rounds.ts";
import { createApplication, PAYLOAD } from "./application.ts";

const EVENTS = 10_000;

/** Compares `recordAll` with a loop of `record`, each in one transaction. Nothing is relayed. */
export async function compareBatch(platform: Platform, rounds: number): Promise<void> {
  await using application = await createApplication(platform, "batch");
  await compareAt(application.url, "on loopback", rounds);
  const url = new URL(application.url);
  await using proxy = await startServer("support/delay-task.ts", [url.port, "1"]);
  url.port = String(proxy.port);
  await compareAt(url.href, "with 1 ms added to each round trip", rounds);
}

async function compareAt(url: string, where: string, rounds: number): Promise<void> {
  await using pool = openPool(url, 1);
  const tx = await pool.connect();
  using _release = { [Symbol.dispose]: () => tx.release() };
  const outbox = createOutbox();
  const data: unknown = JSON.parse(PAYLOAD);
  const events = Array.from({ length: EVENTS }, (_, n) => ({
    type: "order.placed",
    source: "/shop",
    subject: `orders/${n}`,
    data,
  }));

  async function measure(record: () => Promise<unknown>): Promise<number> {
    await tx.query("truncate weir.outbox");
    const elapsedMs = await timed(1, async () => {
      await tx.query("begin");
      await record();
      await tx.query("commit");
    });
    return (EVENTS * 1_000) / elapsedMs;
  }

  const rates = await alternate(rounds, {
    ours: () => measure(() => outbox.recordAll(tx, events)),
    theirs: () =>
      measure(async () => {
        for (const event of events) await outbox.record(tx, event);
      }),
  });
  printRatio({
    what: `recordAll with ${EVENTS} events, ${where}`,
    unit: "events/s",
    target: { atLeast: 8 },
    whose: "with a loop of record",
    ...rates,
  });
}
