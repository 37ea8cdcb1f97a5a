import { execFileSync, spawn } from "node:child_process";
import { compileFunction } from "node:vm";
import { timestampMs } from "@bufbuild/protobuf/wkt";
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";

import { type ConsumeHandler, createWeirClient, type PlainEvent, PostponeDelivery } from "../../sdk/index.ts";
import { runInProcess } from "../cli/command.ts";
import { type DeliveryFixture, startDeliveryFixture } from "../deliveries/fixture.ts";
import { queryOnce } from "../faults/query.ts";
import { type Application, begin, createApplication } from "../outbox/application.ts";
import { startConsuming } from "../sdk/consuming.ts";
import { blocksOf, ROOT } from "./markdown.ts";

// Runs the inbox guide's program through the faults that a reader meets, the steps of rebuilding a read model, and the
// recipes that postpone.

const PROGRAM = blocksOf("docs/guides/inbox.md")[0]!.text;
/** The inbox and the call of `consume`, which end the program. */
const CONSUMER = /const inbox[^]*/;
const ORDER_PLACED = "com.acme.order.placed";

const stack = new AsyncDisposableStack();
let fixture: DeliveryFixture;
let shop: Application;
let token: string;
beforeAll(async () => {
  fixture = stack.use(await startDeliveryFixture());
  shop = stack.use(await createApplication());
  token = await fixture.weir.token();
  await shop.owner.query(`grant execute on function weir.mark_handled to ${shop.appRole};
    alter default privileges grant all on tables to ${shop.appRole};
    create table invoices (order_id text)`);
});
afterAll(() => stack.disposeAsync());

const rowsOf = async (sql: string): Promise<unknown[]> => (await shop.superuser.query(sql)).rows;

/** Runs a program until the test ends. */
function start(program: string, subscription = "invoicing"): void {
  const flags = ["--import", "./examples/resolve-sdk.ts", "--input-type=module-typescript"];
  const child = spawn(process.execPath, [...flags, "-e", program.replace("invoicing", subscription)], {
    cwd: ROOT,
    env: { ...process.env, WEIR_URL: fixture.weir.baseUrl, WEIR_TOKEN: token, DATABASE_URL: shop.appUrl },
    stdio: "ignore",
  });
  onTestFinished(() => void child.kill("SIGKILL"));
}

async function weir(command: string): Promise<string> {
  const [, ...args] = command.match(/'[^']*'|\S+/g)!.map((word) => word.replaceAll("'", ""));
  const result = await runInProcess([...args, "--url", fixture.weir.baseUrl, "--token", token]);
  expect(result).toMatchObject({ code: 0 });
  return result.stdout;
}

test("the program goes on when PostgreSQL closes a connection that is idle or in use", async () => {
  const close = `select pg_terminate_backend(pid) from pg_stat_activity where usename = '${shop.appRole}'`;
  const queue = await fixture.pull();
  // The read model of the next test would count orders.
  const type = "com.acme.sale.made";
  start(PROGRAM.replace(ORDER_PLACED, type), queue.name);
  await queue.publish({ id: "a", type, subject: "a" });
  await queue.until("a", "DELIVERED");
  expect(await rowsOf(close)).not.toEqual([]);
  await expect.poll(() => rowsOf(close)).toEqual([]);

  using blocker = await begin(shop.owner);
  await blocker.query("lock invoices");
  await queue.publish({ id: "b", type, subject: "b" });
  await expect.poll(() => rowsOf(`${close} and wait_event_type = 'Lock'`)).toHaveLength(1);
  await blocker.query("commit");
  expect(await queue.until("b", "DELIVERED")).toMatchObject({ attemptCount: 2 });
  expect(await rowsOf("table invoices order by 1")).toEqual([{ order_id: "a" }, { order_id: "b" }]);
});

test("a rebuilt read model counts each past and new event once", async () => {
  const [create, subscribe, consumer, inspect, swap, unsubscribe, ...others] = blocksOf(
    "docs/guides/rebuilding.md",
  ).map(({ text }) => text);
  expect(others).toEqual([]);
  const feed = await fixture.pull();
  const order = (id: string) => feed.publish({ id, type: ORDER_PLACED, subject: "ada" });
  const counts = () => rowsOf("select orders from order_counts");
  const old = (text: string): string => text.replaceAll(/[-_]v2/g, "");
  await shop.owner.query(old(create!));
  await weir(old(subscribe!));
  start(PROGRAM.replace(CONSUMER, () => old(consumer!).replace("+ 1", "+ 100")));
  for (const id of ["1", "2"]) await order(id);
  await expect.poll(counts).toEqual([{ orders: 101 }]);

  await shop.owner.query(create!);
  await weir(subscribe!);
  await order("3");
  start(PROGRAM.replace(CONSUMER, () => consumer!));
  await expect.poll(() => rowsOf("select orders from order_counts_v2")).toEqual([{ orders: 3 }]);
  await expect.poll(() => weir(inspect!)).toMatch(/backlog +0/i);
  await expect.poll(counts).toEqual([{ orders: 201 }]);
  await shop.owner.query(swap!);
  await weir(unsubscribe!);
  await order("4");
  await expect.poll(counts).toEqual([{ orders: 4 }]);
});

const recipe = (has: string): string =>
  blocksOf("docs/guides/delivering-later.md").find(({ text }) => text.includes(has))!.text;

/** Runs a block that calls `weir.consume` until the test ends. `scope` has the other names that it uses. */
function consume(block: string, scope: object): void {
  const client = createWeirClient({ baseUrl: fixture.weir.baseUrl, token });
  const names = {
    weir: { consume: (name: string, handler: ConsumeHandler) => startConsuming(client, { name }, handler) },
    PostponeDelivery,
    ...scope,
  };
  const body = block.replace(/^import .*/, "").replace("await weir.", "weir.");
  compileFunction(body, Object.keys(names))(...Object.values(names));
}

const deliveriesOf = async (id: string) =>
  (
    await fixture.clients.deliveries.listDeliveries({ parent: `subscriptions/${id}` })
  ).deliveries.toReversed();

test("a debounce handles only the last event of each subject, once its quiet period has passed", async () => {
  const feed = await fixture.pull();
  const reindex = vi.fn<(event: PlainEvent) => void>();
  // The handler's clock stands still, and the period is longer, so that none ends by itself on a slow machine.
  const clock = class extends Date {};
  const now = vi.spyOn(clock, "now").mockReturnValue(Date.now());
  await weir(recipe("create reindex"));
  consume(recipe("quietAt").replace("30_000", "3_600_000"), { reindex, Date: clock });
  for (const id of ["a1", "b1", "a2", "a3"]) {
    await feed.publish({ id, type: "com.acme.document.edited", subject: id[0]! });
    await expect.poll(async () => (await deliveriesOf("reindex")).at(-1)!.postponeCount).toBe(1);
  }
  for (const id of ["a1", "a2"]) expect(await weir(`weir where ${feed.source} ${id}`)).toContain("COALESCED");
  expect(reindex).not.toHaveBeenCalled();

  const scheduled = (await deliveriesOf("reindex")).filter(({ scheduleTime }) => scheduleTime);
  const dueTimes = scheduled.map(({ scheduleTime }) => timestampMs(scheduleTime!));
  now.mockReturnValue(Math.max(...dueTimes));
  for (const { name } of scheduled) await fixture.clients.deliveries.retryDelivery({ name });
  await expect.poll(() => reindex.mock.calls.map(([{ id }]) => id)).toEqual(["b1", "a3"]);
  expect(reindex.mock.calls.map(([{ receiveTime }]) => Date.parse(receiveTime) + 3_600_000)).toEqual(
    dueTimes,
  );
});

test("a monthly run happens once, when metering has caught up, and a missed one is a warning", async () => {
  const start = new Date(new Date().toISOString().slice(0, 7));
  const meteredUntil = vi.fn<() => Date>().mockReturnValue(new Date(start.getTime() - 1));
  const billUsageBefore = vi.fn<() => void>();
  await weir(recipe("create monthly-billing"));
  consume(recipe("meteredUntil"), { meteredUntil, billUsageBefore });
  const publish = execFileSync("sh", ["-c", `weir() { echo weir "$@"; }\n${recipe("MONTH=")}`], {
    encoding: "utf8",
  });
  await weir(`${publish} --wait`);
  await weir(`${publish} --wait`);
  await expect.poll(() => deliveriesOf("monthly-billing")).toMatchObject([{ postponeCount: 1 }]);
  expect(billUsageBefore).not.toHaveBeenCalled();

  meteredUntil.mockReturnValue(start);
  await weir(`weir deliveries retry ${(await deliveriesOf("monthly-billing"))[0]!.name}`);
  await expect.poll(() => billUsageBefore.mock.calls).toEqual([[start]]);

  const back = "watched_since, accepted_at".replaceAll(/\w+/g, "$& = $& - interval '33 days'");
  await queryOnce(fixture.weir.databaseUrl, `update delivery.last_match set ${back}; notify weir_deliveries`);
  await expect
    .poll(() => weir("weir subscriptions get monthly-billing"), { timeout: 90_000 })
    .toMatch(/silent/i);
});
