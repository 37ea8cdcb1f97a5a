import { type ChildProcess, execFile, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { promisify } from "node:util";
import { compileFunction } from "node:vm";
import { timestampMs } from "@bufbuild/protobuf/wkt";
import pg from "pg";
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";

import { DeliveryState } from "#gen/weir/v1/delivery_pb.ts";

import {
  type ConsumeHandler,
  createWeirClient,
  type InboxHandlers,
  type PlainEvent,
  PostponeDelivery,
} from "../../sdk/index.ts";
import { createInbox } from "../../sdk/outbox.ts";
import { runInProcess } from "../support/cli/command.ts";
import { type DeliveryFixture, millis, startDeliveryFixture } from "../support/deliveries/fixture.ts";
import { untilCompleted } from "../support/deliveries/recovery.ts";
import { queryOnce } from "../support/postgres/query.ts";
import { type Application, begin, createApplication } from "../support/outbox/application.ts";
import { startConsuming } from "../support/sdk/consuming.ts";
import { blocksOf, ROOT } from "../support/markdown.ts";

// Runs the inbox guide's program through the faults that a reader meets, the steps of rebuilding a read model, the
// recipes that postpone, and the runbook's steps after a bad deploy.

const PROGRAM = blocksOf("docs/guides/inbox.md")[0]!.text;
/** The inbox and the call of `consume`, which end the program. */
const CONSUMER = /const inbox[^]*/;
const ORDER_PLACED = "com.acme.order.placed";

const stack = new AsyncDisposableStack();
let fixture: DeliveryFixture;
let shop: Application;
let token: string;
beforeAll(async () => {
  fixture = stack.use(await startDeliveryFixture({ serve: true }));
  shop = stack.use(await createApplication());
  token = await fixture.weir.token();
  await shop.owner.query(`grant execute on function weir.mark_handled to ${shop.appRole};
    alter default privileges grant all on tables to ${shop.appRole};
    create table invoices (order_id text)`);
});
afterAll(() => stack.disposeAsync());

const rowsOf = async (sql: string): Promise<unknown[]> => (await shop.superuser.query(sql)).rows;

/** Runs a program until the test ends. */
function start(program: string, subscription = "invoicing", inputType = "module-typescript"): ChildProcess {
  const flags = ["--import", "./examples/resolve-sdk.ts", `--input-type=${inputType}`];
  const child = spawn(process.execPath, [...flags, "-e", program.replace("invoicing", subscription)], {
    cwd: ROOT,
    env: { ...process.env, WEIR_URL: fixture.weir.baseUrl, WEIR_TOKEN: token, DATABASE_URL: shop.appUrl },
    stdio: "ignore",
  });
  onTestFinished(() => void child.kill("SIGKILL"));
  return child;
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

const RUNBOOK = blocksOf("docs/operating/runbook.md").map(({ text }) => text);
const [inspect, tryFix, deleteMarks, redo] = RUNBOOK.slice(
  RUNBOOK.findIndex((text) => text.includes("--by version")),
);

/** Runs a block of the runbook on a subscription, and returns the output. */
async function follow(block: string, subscription: string): Promise<string> {
  let output = "";
  for (const line of block.trim().split("\n"))
    output += await weir(line.replace(/ +#.*/, "").replace("invoicing", subscription));
  return output;
}

test("the runbook leads from a bad deploy to the corrected totals", async () => {
  const queue = await fixture.pull();
  const run = (block: string) => follow(block, queue.name);
  await shop.owner.query("create table totals (order_id text primary key, cents int)");
  const SAVE =
    "insert into totals values ($1, $2) on conflict (order_id) do update set cents = excluded.cents";
  const pool = new pg.Pool({ connectionString: shop.appUrl });
  onTestFinished(() => pool.end());
  const client = createWeirClient({ baseUrl: fixture.weir.baseUrl, token });
  const handled: string[] = [];
  /** Runs a version of the consumer until the delivery of these events has succeeded. */
  async function deploy(version: string, factor: number, ...ids: string[]): Promise<void> {
    const stop = new AbortController();
    const handlers: InboxHandlers<pg.PoolClient> = {
      async "*"({ id, data }, { tx }) {
        handled.push(`${version} ${id}`);
        await tx.query(SAVE, [id, (data as { euros: number }).euros * factor]);
      },
    };
    const ended = client.consume(queue.name, handlers, {
      version,
      inbox: createInbox(pool, { name: "billing" }),
      signal: stop.signal,
    });
    for (const id of ids) await queue.until(id, "DELIVERED");
    stop.abort();
    await ended;
  }
  const order = (id: string) => ({
    id,
    type: "com.acme.total",
    data: '{"euros":5}',
    datacontenttype: "application/json",
  });
  const totals = () => rowsOf("select sum(cents)::int from totals");

  await queue.publish(order("good"));
  await deploy("1", 100, "good");
  // The time of this event is before the bad deploy.
  await queue.publish(order("early"));
  const deployedAt = new Date().toISOString();
  await queue.publish(order("late"));
  await deploy("3f2a9c1", 1, "early", "late");
  expect(await totals()).toEqual([{ sum: 510 }]);

  expect(await run(inspect!)).toMatch(/^3f2a9c1 +2 +2 [^]*:late\n.*:early\n$/m);
  const script = tryFix!
    .replace(
      /import { handlers }.*/,
      () => `const handlers = { "*": ({ id, data }, { tx, record }) =>
      tx.query("${SAVE}", [id, 0]).then(() => record({ source: "/billing", type: "tried", subject: String(data.euros) })) };`,
    )
    .replace("events/%2Fshop:order-1", (await queue.delivery("early")).event);
  const flags = ["--import", "./examples/resolve-sdk.ts", "--input-type=module-typescript", "-e", script];
  const env = {
    ...process.env,
    WEIR_URL: fixture.weir.baseUrl,
    WEIR_TOKEN: token,
    DATABASE_URL: shop.appUrl,
  };
  expect((await promisify(execFile)(process.execPath, flags, { cwd: ROOT, env })).stdout).toContain(
    "subject: '5'",
  );
  expect(await totals()).toEqual([{ sum: 510 }]);

  expect(await run(`${redo!.split(" --yes")[0]} --json`)).toContain("A receiver with an inbox skips");
  await shop.owner.query(deleteMarks!.replace(/between .*/, `between '${deployedAt}' and now()`));
  const name = /^Recovery +(.*)$/m.exec(await run(redo!))![1]!;
  expect((await untilCompleted(fixture.clients, { name })).counts).toMatchObject({
    retried: 2n,
    replayed: 2n,
  });
  await deploy("2", 100, "early", "late");
  expect(await totals()).toEqual([{ sum: 1_500 }]);
  expect(handled.filter((each) => each.startsWith("2 ")).toSorted()).toEqual(["2 early", "2 late"]);
  expect(await run(inspect!)).not.toContain("3f2a9c1");
});

/** A consumer that appends a row for each event. It dies right after it has committed the event `lastId`. */
const ledgerProgram = (version: string, lastId = ""): string => `
  import { createWeirClient } from "@weir/sdk";
  import { createInbox } from "@weir/sdk/outbox";
  import postgres from "postgres";
  const sql = postgres(process.env.DATABASE_URL);
  let isLast = false;
  const inbox = createInbox(async (run) => {
    const result = await sql.begin(run);
    if (isLast) process.kill(process.pid, "SIGKILL");
    return result;
  }, { name: "billing" });
  await createWeirClient({ baseUrl: process.env.WEIR_URL, token: process.env.WEIR_TOKEN }).consume("invoicing", {
    async "*"({ source, id }, { tx }) {
      await tx.unsafe("insert into ledger values ($1, $2, '${version}')", [source, id]);
      isLast = id === "${lastId}";
    },
  }, { inbox, version: "${version}", concurrency: 1, prefetch: true });`;

// An expired lease is recorded as an attempt, but an expired run of an ordered key is not.
test.each([false, true])(
  "the runbook redoes exactly the work of a version that was killed (ordered: %s)",
  async (ordered) => {
    const queue = await fixture.pull(
      { lease: millis(1_000) },
      { ordered, retry: { delays: [millis(1_000)], maxAttempts: 9 } },
    );
    await shop.owner.query("create table if not exists ledger (source text, id text, version text)");
    const ledger = async () =>
      (await rowsOf(
        `select id, version from ledger where source = '${queue.source}' order by id, version`,
      )) as { id: string; version: string }[];
    const backlog = Array.from({ length: 40 }, (_, index) => `${100 + index}`);
    const ids = [...backlog, "last"];
    const untilDelivered = (all: readonly string[]) =>
      expect
        .poll(async () => (await queue.deliveries()).map(({ state }) => state), {
          timeout: 60_000,
          interval: 500,
        })
        .toEqual(all.map(() => DeliveryState.DELIVERED));
    const deploy = (version: string, lastId?: string) =>
      start(ledgerProgram(version, lastId), queue.name, "module");
    const deployedAt = new Date().toISOString();
    await queue.publish(...backlog.map((id) => ({ id, partitionkey: "customer" })));
    await once(deploy("3f2a9c1", "130"), "exit");
    // The good version is killed before an acknowledgement too, and that work must not be repeated.
    const killed = once(deploy("good", "last"), "exit");
    await untilDelivered(backlog);
    await queue.publish("last");
    await killed;
    deploy("good");
    await untilDelivered(ids);
    expect((await queue.delivery("last")).lastAttempt).toMatchObject({ skipped: true });
    const wrong = (await ledger()).filter(({ version }) => version !== "good");
    expect((await queue.delivery("130")).lastAttempt).toMatchObject({
      skipped: true,
      consumerVersion: "good",
    });

    await follow(inspect!, queue.name);
    await shop.owner.query("delete from ledger where version = '3f2a9c1'");
    // As after a rolling deploy, the period also covers inbox rows of the good version.
    await shop.owner.query(deleteMarks!.replace(/between .*/, `between '${deployedAt}' and now()`));
    const name = /^Recovery +(.*)$/m.exec(await follow(redo!, queue.name))![1]!;
    expect((await untilCompleted(fixture.clients, { name })).counts!.replayed).toBe(BigInt(wrong.length));
    await untilDelivered(ids);
    expect(await ledger()).toEqual(ids.map((id) => ({ id, version: "good" })));
  },
  180_000,
);
