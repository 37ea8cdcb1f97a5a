import { join } from "node:path";

import { type Child, describeExit, startChild } from "../../dev/process/child.ts";
import { createTables } from "../../examples/shop/database.ts";
import { createWeirClient, DeliveryState, formatEventName, type WeirClient } from "../../sdk/node.ts";
import { stopsOf } from "#frontend/journey/chain.ts";
import { findPgDump } from "../support/programs/find.ts";
import { createServiceFolder } from "../support/local-services.ts";
import { untilStored } from "./audit.ts";
import { createKiller, type KillOptions, pause, poll, runTogether, watchProgress } from "../support/kills.ts";
import { type Part, type Platform, type PlatformOptions, startPlatform } from "./platform.ts";
import { openPool, queryOnce } from "../support/postgres/query.ts";
import { backUpAndRestore, runAsOperator } from "./shop-restore.ts";

const SERVICES = ["billing", "mail", "orders"] as const;
type Service = (typeof SERVICES)[number];

/** `parts` are Weir's. The three services are killed first, and then at random like the others. */
export interface ShopOptions extends KillOptions<Part>, Pick<PlatformOptions, "eventLog" | "serve"> {
  /** The number of orders. */
  readonly events: number;
  /** With `serve`, the most orders a second. Default 25. */
  readonly rate?: number;
}

export interface ShopResult {
  /** Whether each order has one invoice, one invoice.created and a whole chain, and only one mail has failed. */
  readonly isWell: boolean;
  readonly killed: Partial<Record<Part | Service, number>>;
  readonly counts: Readonly<
    Record<"orders" | "invoices" | "billedOrders" | "invoiceEvents" | "verified", number>
  >;
  /** How many events the backup lacked. Undefined without a restore, which needs pg_dump and the log in PostgreSQL. */
  readonly lostInRestore: number | undefined;
  /** How many deliveries storing handed to a waiting service during the kills. It needs `serve`. */
  readonly handovers: number;
  /** How many responses had deliveries that were handed over while the mail service was between two calls. */
  readonly keptHandovers: number;
  /** How many of billing's handlers hung in their transactions, and were abandoned. */
  readonly hangs: number;
  /** How many orders have each shape of chain. */
  readonly chains: Readonly<Record<string, number>>;
}

const PREFIX = "com.example.shop.";
const WHOLE = "0 order.placed; 1 invoice.created; 2 mail.sent";
const STOPPED = "0 order.placed; 1 invoice.created; Stopped at invoice.created, to mail: failed, SMTP 550";
const READERS = 4;

/**
 * Runs orders through the example shop's services, and then checks every order. Meanwhile, some handlers hang, the services and
 * Weir are killed, and Weir is restored.
 */
export async function tortureShop(options: ShopOptions): Promise<ShopResult> {
  const { events: orders, eventLog, serve = false, rate = 25 } = options;
  const hasRestore = eventLog === "postgres" && findPgDump() !== undefined;
  const duringKills = hasRestore ? Math.ceil(orders * 0.8) : orders;
  await using platform = await startPlatform({ eventLog, serve, outbox: true });
  await using pool = openPool(platform.applicationUrl, 2);
  await createTables(pool);
  await pool.query(`create table run as select ${orders} as total, 0 as admitted, 0 as hangs, 0 as kept`);
  const weir = createWeirClient({ baseUrl: platform.baseUrl, token: platform.token });
  await subscribe(weir);
  await using services = await startServices(platform);

  const failed = new AbortController();
  const killer = createKiller({ ...options, parts: [...SERVICES, ...options.parts] }, 0, failed.signal);
  /** Repeats a statement while the application's database restarts. */
  const query = (text: string) => poll(text, () => pool.query(text).catch(() => undefined));
  let billed = 0;
  async function progress(): Promise<number> {
    billed = (await query("select count(*)::int from shop.invoices")).rows[0].count;
    return billed / duringKills;
  }
  async function admit(): Promise<void> {
    for (let admitted = 0; admitted < duringKills;) {
      admitted = Math.min(duringKills, admitted + (serve ? 1 : 10));
      // Only a service without a backlog waits for a handover.
      if (serve) await pause(failed.signal, 1_000 / rate);
      await killer.admit(admitted / duringKills);
      await query(`update run set admitted = ${admitted}`);
    }
    while ((await progress()) < 1) await pause(failed.signal, 200);
  }
  using _watching = watchProgress(() => `${billed} of ${orders} invoices`, failed);
  const killAndRestart = (part: Part | Service): Promise<void> =>
    isService(part) ? services.killAndRestart(part) : platform.killAndRestart(part);
  const killed = await runTogether(killer.run({ progress, killAndRestart }), admit(), failed);
  const { length: handovers } = await queryOnce(
    platform.databaseUrl,
    "select from delivery.delivery where wait_id is not null",
  );
  const lostInRestore = hasRestore ? await backUpAndRestore(platform, orders - duringKills) : undefined;

  // Each service can finish only after the one before it.
  for (const service of ["billing", "mail"]) {
    await untilRelayed(platform);
    await poll(`the deliveries to ${service}`, () => isIdle(weir, service));
  }
  await untilRelayed(platform);

  const { rows } =
    await query(`select (select hangs from run), (select kept from run), (select count(*)::int from shop.orders) as orders,
    count(*)::int as invoices, count(distinct order_id)::int as "billedOrders" from shop.invoices`);
  const { hangs, kept: keptHandovers, ...rowCounts } = rows[0];
  const counts = {
    ...rowCounts,
    invoiceEvents: (await namesOf(platform, "invoice.created")).length,
    verified: await countVerified(platform),
  };
  const chains = await countChains(weir, await namesOf(platform, "order.placed"));
  const isWell =
    Object.values(counts).every((count) => count === orders) &&
    chains[WHOLE] === orders - 1 &&
    chains[STOPPED] === 1;
  return { isWell, killed, counts, lostInRestore, handovers, keptHandovers, hangs, chains };
}

function isService(part: string): part is Service {
  return SERVICES.includes(part as Service);
}

async function subscribe({ subscriptions }: WeirClient): Promise<void> {
  for (const [subscriptionId, type] of Object.entries({ billing: "order.placed", mail: "invoice.created" }))
    await subscriptions.createSubscription({
      subscriptionId,
      subscription: {
        filter: `type = "${PREFIX}${type}"`,
        destination: { case: "pull", value: { lease: { seconds: 2n } } },
        retry: { delays: Array.from({ length: 20 }, (_, index) => ({ seconds: BigInt(1 + (index >> 1)) })) },
      },
    });
}

async function startServices({ baseUrl, token, applicationUrl }: Platform) {
  const { folder, remove } = createServiceFolder("weir-shop-");
  const children = new Map<Service, Child>();
  async function start(name: Service): Promise<void> {
    const child = await startChild({
      name,
      command: process.execPath,
      args: ["--import", "./examples/resolve-sdk.ts", "test/faults/shop-service.ts", name],
      cwd: join(import.meta.dirname, "../.."),
      env: { WEIR_URL: baseUrl, WEIR_TOKEN: token, DATABASE_URL: applicationUrl },
      logFile: join(folder, `${name}.log`),
    });
    children.set(name, child);
  }
  for (const name of SERVICES) await start(name);
  return {
    async killAndRestart(name: Service): Promise<void> {
      const child = children.get(name)!;
      if (child.exit() !== undefined) throw new Error(describeExit(child));
      child.kill();
      await child.exited;
      await start(name);
    },
    async [Symbol.asyncDispose](): Promise<void> {
      await Promise.all(Array.from(children.values(), (child) => child.stop()));
      remove();
    },
  };
}

async function untilRelayed(platform: Platform): Promise<void> {
  const isEmpty = "select where not exists (select from weir.outbox)";
  await using pool = openPool(platform.applicationUrl, 1);
  await poll("an empty outbox", async () => (await pool.query(isEmpty)).rows[0]);
  await untilStored(platform);
}

async function isIdle(weir: WeirClient, service: string): Promise<true | undefined> {
  for (const state of [DeliveryState.PENDING, DeliveryState.RETRYING]) {
    const request = { parent: `subscriptions/${service}`, state, pageSize: 1 };
    if ((await weir.deliveries.listDeliveries(request)).deliveries.length > 0) return undefined;
  }
  return true;
}

/** Counts the deliveries to billing that led to an invoice, according to `weir deliveries verify`. */
async function countVerified(platform: Platform): Promise<number> {
  const verify = `weir deliveries verify billing --expect 'type = "${PREFIX}invoice.created"' --until now --json`;
  // The period begins before the subscription does, and can include a restore, so the exit code is 4.
  return JSON.parse(await runAsOperator(platform, `${verify} || [ $? = 4 ]`)).summary.verified;
}

async function namesOf({ databaseUrl }: Platform, type: string): Promise<string[]> {
  const text = `select source, id from events.event where type = '${PREFIX}${type}'`;
  const events = await queryOnce<{ source: string; id: string }>(databaseUrl, text);
  return events.map(({ source, id }) => formatEventName(source, id));
}

async function countChains({ search }: WeirClient, names: string[]): Promise<Record<string, number>> {
  const counts: Record<string, number> = {};
  async function read(): Promise<void> {
    for (let name = names.pop(); name !== undefined; name = names.pop()) {
      const chain = await search.getEventChain({ name });
      const events = chain.events.map(({ depth, event }) => `${depth} ${event?.cloudEvent?.type}`);
      const stops = stopsOf(chain).map(({ text }) => text);
      const shape = [...events, ...stops, ...chain.notes].join("; ").replaceAll(PREFIX, "");
      counts[shape] = (counts[shape] ?? 0) + 1;
    }
  }
  await Promise.all(Array.from({ length: READERS }, read));
  return counts;
}
