import { afterAll, beforeAll, expect, test } from "vitest";

import { Stage } from "#gen/weir/v1/event_pb.ts";
import { type Database } from "#postgres/db/pool.ts";

import { holdRestored, releaseRestored } from "../../commands/restores/restore.ts";
import { runInProcess } from "../support/cli/command.ts";
import {
  type DeliveryFixture,
  startDeliveryFixture,
  type TestSubscription,
} from "../support/deliveries/fixture.ts";
import { openDatabase } from "../support/postgres/fixture.ts";
import { sketch, toMessage } from "../support/server/events.ts";

// An event that never got a delivery is in no backlog and fails no attempt, so these commands must point it out.

const SLOWLY = { timeout: 30_000 };
const stack = new AsyncDisposableStack();
let fixture: DeliveryFixture;
let db: Database;

beforeAll(async () => {
  fixture = stack.use(await startDeliveryFixture({ workers: false }));
  db = stack.use(openDatabase(fixture.weir.databaseUrl));
});
afterAll(() => stack.disposeAsync());

let worker: Promise<unknown> | undefined;
const startWorkerOnce = () => (worker ??= fixture.weir.startWorker());

async function weir(line: string) {
  const words = line.match(/'.*?'|\S+/g)!.map((word) => word.replaceAll("'", ""));
  return runInProcess([...words, "--url", fixture.weir.baseUrl, "--token", await fixture.weir.token()]);
}
async function change(line: string): Promise<void> {
  expect(await weir(line)).toMatchObject({ code: 0 });
}
async function publish(id: string, waitFor: Stage, rest = {}): Promise<void> {
  const event = toMessage(sketch({ id, source: "/shop", type: "refund", tenant: "acme", ...rest }));
  await fixture.clients.ingest.createEvent({ event, waitFor });
}
async function eventsOf(parent: string): Promise<string[]> {
  const { deliveries } = await fixture.clients.deliveries.listDeliveries({ parent });
  return deliveries.map(({ event }) => event.split(":")[1]!).toSorted();
}

test("the end of a hold names the subscriptions that were changed after storing began, and how to catch up", async () => {
  const original = await fixture.weir.startWorker();
  for (const id of ["early", "late", "described"])
    await change(`subscriptions create ${id} --pull --filter 'type = order'`);
  await change("subscriptions create own --tenant acme --pull");
  await publish("in-backup", Stage.STORED);
  await original.stop();
  // The backup has this event only in the log, and another partition's checkpoint has moved since it was accepted.
  await publish("unstored", Stage.ACCEPTED);
  await db.pool.query("update consumer.checkpoint set updated_at = now()");

  await holdRestored(db, []);
  await publish("recent", Stage.ACCEPTED);
  await publish("backdated", Stage.ACCEPTED, { time: new Date(Date.now() - 86_400_000).toISOString() });
  await change("subscriptions update early --filter 'type = refund'");
  await change("subscriptions create new-early --pull --filter 'type = refund'");
  await startWorkerOnce();
  const all = ["backdated", "recent", "unstored"];
  for (const id of ["early", "new-early"])
    await expect.poll(() => eventsOf(`subscriptions/${id}`), SLOWLY).toEqual(all);

  await change("subscriptions update late --filter 'type = refund'");
  await change("subscriptions update described --description text");
  await change("subscriptions create new-late --pull --filter 'type = refund'");
  await change(
    "subscriptions create paid --filter 'type = refund' --expect 'type = paid' --within 1h --match cause",
  );
  await change("subscriptions create heartbeat --filter 'type = refund' --expect-every 1h");
  await fixture.clients.eventTypes.updateEventType({
    eventType: { name: "eventTypes/refund", public: true },
    updateMask: { paths: ["public"] },
  });
  const report = await releaseRestored(db);
  const commands = [...report.matchAll(/deliveries recover (\S+) .*/g)];
  expect(commands.map(([, name]) => name)).toEqual([
    "tenants/acme/subscriptions/own",
    "subscriptions/late",
    "subscriptions/new-late",
    "subscriptions/paid",
  ]);
  await change("subscriptions create after --tenant acme --pull");
  await change("subscriptions update early --filter 'type = other'");
  const [first, again] = (await releaseRestored(db)).split("\n\n");
  expect([first, again]).toEqual([expect.stringMatching(/^Nothing is on hold/), report.split("\n\n").at(-1)]);

  for (const [command, name] of commands) {
    expect(await eventsOf(name!)).toEqual([]);
    await change(`${command} --yes`);
  }
  for (const [, name] of commands) await expect.poll(() => eventsOf(name!), SLOWLY).toEqual(all);
});

/** Publishes an order with its invoice, and acknowledges the order. */
async function handle(orders: TestSubscription, id: string): Promise<void> {
  await orders.publish(id, { id: `invoice-${id}`, source: "/billing", type: "invoice", causationid: id });
  const subscription = orders.name;
  const { deliveries } = await fixture.clients.deliveries.pullDeliveries({ subscription, maxCount: 10 });
  await fixture.clients.deliveries.ackDeliveries({
    subscription,
    ackIds: deliveries.map(({ ackId }) => ackId),
  });
}

test("verify passes no period in which its subscription was replaced or refiltered, or the database restored", async () => {
  await startWorkerOnce();
  const orders = await fixture.pull();
  const verify = (period = "") =>
    weir(`deliveries verify ${orders.name} --expect 'type = invoice' ${period}`);
  let period = "";
  async function passesOnlyFromNowOn(reason: RegExp, id: string): Promise<void> {
    await handle(orders, id);
    const { code, stdout } = await verify();
    expect([code, stdout]).toEqual([4, expect.stringMatching(reason)]);
    const advice = stdout.match(/--since .*/g)!;
    expect(advice).toHaveLength(1);
    expect(await verify(period)).toMatchObject({ code: 4, stdout: expect.stringMatching(reason) });
    period = advice[0];
    expect(await verify(period)).toMatchObject({ code: 0, stdout: expect.stringMatching(/^1 of 1 /) });
  }
  await db.pool.query("delete from admin.restore");

  await orders.publish("unhandled");
  await change(`subscriptions delete ${orders.name} --yes`);
  await change(
    `subscriptions create ${orders.name.split("/")[1]} --pull --filter 'source = "${orders.source}"'`,
  );
  await passesOnlyFromNowOn(/was created after.*if there was one/, "replaced");

  await change(`subscriptions update ${orders.name} --description text`);
  expect(await verify(period)).toMatchObject({ code: 0 });
  await change(`subscriptions update ${orders.name} --filter 'source = "${orders.source}" OR source = /web'`);
  await passesOnlyFromNowOn(/filter may have changed/, "refiltered");

  await holdRestored(db, []);
  await releaseRestored(db);
  await passesOnlyFromNowOn(/was restored/, "restored");
});
