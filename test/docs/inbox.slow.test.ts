import { spawn } from "node:child_process";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";

import { runInProcess } from "../cli/command.ts";
import { type DeliveryFixture, startDeliveryFixture } from "../deliveries/fixture.ts";
import { type Application, begin, createApplication } from "../outbox/application.ts";
import { blocksOf, ROOT } from "./markdown.ts";

// Runs the inbox guide's program through the faults that a reader meets, and the steps of rebuilding a read model.

const PROGRAM = blocksOf("docs/guides/inbox.md")[0]!.text;
/** What the program does between BEGIN and COMMIT. */
const WORK = /const isFirst[^]*?\n {6}\}\n/;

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

/** Runs a program until the test ends. Returns a function that reads what it has logged to stderr. */
function start(program: string, subscription: string): () => string {
  const flags = ["--import", "./examples/resolve-sdk.ts", "--input-type=module-typescript"];
  const child = spawn(process.execPath, [...flags, "-e", program.replace("invoicing", subscription)], {
    cwd: ROOT,
    env: { ...process.env, WEIR_URL: fixture.weir.baseUrl, WEIR_TOKEN: token, DATABASE_URL: shop.appUrl },
    stdio: ["ignore", "ignore", "pipe"],
  });
  onTestFinished(() => void child.kill("SIGKILL"));
  let log = "";
  child.stderr.setEncoding("utf8").on("data", (text: string) => (log += text));
  return () => log;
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
  const log = start(PROGRAM, queue.name);
  await queue.publish({ id: "a", subject: "a" });
  await queue.until("a", "DELIVERED");
  await rowsOf(close);
  await expect.poll(log).toContain("terminating connection");

  using blocker = await begin(shop.owner);
  await blocker.query("lock invoices");
  await queue.publish({ id: "b", subject: "b" });
  await expect.poll(() => rowsOf(`${close} and wait_event_type = 'Lock'`)).toHaveLength(1);
  await blocker.query("commit");
  expect(await queue.until("b", "DELIVERED")).toMatchObject({ attemptCount: 2 });
  expect(await rowsOf("table invoices order by 1")).toEqual([{ order_id: "a" }, { order_id: "b" }]);
  expect(log()).not.toContain("shared connection");
});

test("the attempt fails if the handler catches an SQL error", async () => {
  const queue = await fixture.pull();
  start(PROGRAM.replace(WORK, '$& await tx.query("select 1 / 0").catch(() => {});\n'), queue.name);
  await queue.publish("a");
  await expect.poll(async () => (await queue.delivery("a")).lastAttempt?.error).toContain("rolled back");
});

test("handlers that share one client get a warning", async () => {
  const queue = await fixture.pull();
  await queue.publish("a", "b", "c");
  const sharing = PROGRAM.replace("await pool.connect()", "shared")
    .replace("await weir.consume", "const shared = await pool.connect();\n$&")
    .replaceAll(/tx\.release\(.*\)/g, "");
  await expect.poll(start(sharing, queue.name)).toContain("shared connection");
});

test("a rebuilt read model counts each past and new event once", async () => {
  const [create, subscribe, work, inspect, swap, unsubscribe, ...others] = blocksOf(
    "docs/guides/rebuilding.md",
  ).map(({ text }) => text);
  expect(others).toEqual([]);
  const feed = await fixture.pull();
  const order = (id: string) => feed.publish({ id, type: "com.acme.order.placed", subject: "ada" });
  const counts = () => rowsOf("select orders from order_counts");
  const old = (text: string): string => text.replaceAll(/[-_]v2/g, "");
  await shop.owner.query(old(create!));
  await weir(old(subscribe!));
  start(
    PROGRAM.replace(WORK, () => old(work!).replace("+ 1", "+ 100")),
    "order-counts",
  );
  for (const id of ["1", "2"]) await order(id);
  await expect.poll(counts).toEqual([{ orders: 101 }]);

  await shop.owner.query(create!);
  await weir(subscribe!);
  await order("3");
  start(
    PROGRAM.replace(WORK, () => work!),
    "order-counts-v2",
  );
  await expect.poll(() => rowsOf("select orders from order_counts_v2")).toEqual([{ orders: 3 }]);
  await expect.poll(() => weir(inspect!)).toMatch(/backlog +0/i);
  await expect.poll(counts).toEqual([{ orders: 201 }]);
  await shop.owner.query(swap!);
  await weir(unsubscribe!);
  await order("4");
  await expect.poll(counts).toEqual([{ orders: 4 }]);
});
