import { setTimeout as sleep } from "node:timers/promises";
import pg from "pg";
import { beforeAll, expect, test, vi } from "vitest";

import { startPgBouncer } from "../../support/postgres/pgbouncer.ts";
import { type DeliveryFixture, millis, startDeliveryFixture } from "../../support/deliveries/fixture.ts";
import { type Application, begin, createApplication } from "../../support/outbox/application.ts";
import { startDatabaseProxy } from "./database-proxy.ts";
import { type Driver, startDriver } from "./driver.ts";
import { type Committed, judge } from "./ledger.ts";
import { type OldServer, startOldServer, WORK_TABLES } from "./old-server.ts";
import { expectOutcome, type Observer } from "./outcome.ts";
import { startProxy } from "./proxy.ts";
import { type Consumer, events, HOUR_MS, type Scenario, type Step, type TestEvent } from "./scenario.ts";

/** The limits only end a scenario that hangs. Scenarios share the CPU, so each can take long on a busy machine. */
const WAIT_MS = 120_000;
const TIMEOUT_MS = 300_000;
/** Enough to overlap the scenarios that wait. They share a Weir and a driver, so more would only slow each other's calls. */
const CONCURRENCY = 5;

/** What all the scenarios of a file share. */
interface Stage {
  readonly fixture: DeliveryFixture;
  readonly token: string;
  readonly weirDatabase: pg.Pool;
  /** The handlers' database. */
  readonly application: Application;
  /** Only if a scenario has the step "switchServer". */
  readonly oldServer: OldServer | undefined;
  /** The time of every event. */
  readonly time: string;
}

/** One way to use an SDK. */
export interface Variant {
  readonly name: string;
  /** Starts its driver. */
  readonly command: readonly string[];
  readonly scenarios: readonly Scenario[];
}

/**
 * Adds a test for each scenario of each variant to the current suite, with one Weir for them all. `serverUrl` returns the
 * superuser URL of the handlers' PostgreSQL, if that is not the run's own.
 */
export function testScenarios(
  variants: readonly Variant[],
  concurrency: number = CONCURRENCY,
  serverUrl?: () => string,
): void {
  let stage: Stage;
  let drivers: Driver[];
  vi.setConfig({ maxConcurrency: concurrency });

  beforeAll(async () => {
    await using stack = new AsyncDisposableStack();
    const fixture = stack.use(await startDeliveryFixture({ serve: true, workers: false }));
    const application = stack.use(await createApplication(serverUrl?.()));
    await application.owner.query(`
      ${WORK_TABLES};
      grant select, insert, update on work, counter to ${application.appRole};
      grant execute on function weir.mark_handled to ${application.appRole}`);
    const weirDatabase = new pg.Pool({ connectionString: fixture.weir.databaseUrl });
    stack.defer(() => weirDatabase.end());
    const switches = variants.some(({ scenarios }) => scenarios.some(hasSwitch));
    stage = {
      fixture,
      token: await fixture.weir.token(),
      weirDatabase,
      application,
      oldServer: switches ? stack.use(await startOldServer(application)) : undefined,
      time: new Date().toISOString(),
    };
    drivers = await Promise.all(variants.map(async ({ command }) => stack.use(await startDriver(command))));
    const owned = stack.move();
    return () => owned.disposeAsync();
  });

  // The scenarios that wait longest come early, so the variants take turns. The first of each runs alone, because
  // processes that have just started are too slow for a crowd with short leases.
  const tests = variants.flatMap(({ name, scenarios }, index) =>
    scenarios.map((scenario, row) => ({ name, index, scenario, row })),
  );
  for (const { name, index, scenario, row } of tests.toSorted((a, b) => a.row - b.row))
    test(`${name}: ${scenario.title}`, { timeout: TIMEOUT_MS, concurrent: row > 0 }, () =>
      expectToPass(scenario, drivers[index]!, stage),
    );
}

const hasSwitch = ({ steps = [] }: Scenario): boolean => steps.includes("switchServer");
let roleCount = 0;

async function expectToPass(scenario: Scenario, driver: Driver, stage: Stage): Promise<void> {
  const { fixture, application, token, time } = stage;
  const { clients } = fixture;
  const { ordered = false, coalesce = false, hasTurns, retriesAtOnce } = scenario.subscription ?? {};
  const lease = millis(scenario.subscription?.leaseMs ?? HOUR_MS);
  const delays = (retriesAtOnce === true ? [1, 1, 1, 1, 1] : [HOUR_MS]).map(millis);
  const subscription = await fixture.pull(
    { lease, coalesce, fairBy: hasTurns === true ? "subject" : "" },
    { ordered, retry: { delays } },
  );
  const { name, source } = subscription;
  const id = name.split("/")[1]!;
  const channel = driver.open(id);
  const published: TestEvent[] = [];
  using proxy = await startProxy(fixture.weir.baseUrl);
  await using servers = new AsyncDisposableStack();
  const login = new URL(application.appUrl);
  if (scenario.steps?.some((step) => typeof step === "object" && "alterRole" in step)) {
    const role = (login.username = `${application.appRole}_${++roleCount}`);
    await application.superuser.query(
      `create role ${role} login password '${login.password}' in role ${application.appRole}`,
    );
    servers.defer(async () => void (await application.superuser.query(`drop role ${role}`)));
  }
  const { poolerSize, neighbours } = scenario;
  const pooling = { pool_mode: "transaction", default_pool_size: poolerSize ?? 0 };
  const pooler = poolerSize ? servers.use(await startPgBouncer(login.href, pooling)) : undefined;
  using database =
    scenario.steps?.includes("repairDatabase") || hasSwitch(scenario)
      ? await startDatabaseProxy(login.href, hasSwitch(scenario) ? stage.oldServer!.port : undefined)
      : undefined;
  const other = neighbours && (await fixture.pull({ lease }));
  using locks = new DisposableStack();

  const observer: Observer = {
    scenario,
    channel,
    proxy,
    deliveries: async () =>
      new Map((await subscription.deliveries()).map((each) => [each.event.split(":").at(-1)!, each])),
    health: async () => (await clients.subscriptions.getSubscription({ name })).subscription!.health!,
    countConnections: async () =>
      (await application.superuser.query(`select ${connections}`, [id])).rowCount!,
  };
  const connections = "from pg_stat_activity where application_name = $1";

  function start({
    handler,
    options,
    inbox,
    consumers,
    poolSize,
    namesPool,
    always,
    once,
  }: Consumer): Promise<void> {
    return channel.send({
      command: "start",
      ...({ handler, options, inbox, consumers, poolSize, namesPool, always, once } as Consumer),
      baseUrl: proxy.baseUrl,
      token,
      databaseUrl: `${(database ?? pooler)?.url ?? login.href}?application_name=${id}`,
      neighbours: Array.from({ length: neighbours?.count ?? 0 }, () => other!.name.split("/")[1]!),
    });
  }

  async function take(step: Step): Promise<unknown> {
    if (typeof step === "object") {
      if ("until" in step) return waitFor(() => expectOutcome(step.until, observer));
      if ("start" in step) return start(step.start);
      if ("queryElsewhere" in step)
        return channel.send({ command: "queryElsewhere", seconds: step.queryElsewhere });
      if ("alterRole" in step)
        return application.superuser.query(`alter role ${login.username} ${step.alterRole}`);
      if ("lockMark" in step) {
        const locker = locks.use(await begin(application.app));
        return locker.query("select weir.mark_handled($1, $2, $3, $4)", [id, source, step.lockMark, time]);
      }
      published.push(...step.publish);
      return subscription.publish(...step.publish.map((event) => ({ ...event, time })));
    }
    switch (step) {
      case "stop":
      case "stopAndEndHangs":
      case "listen":
      case "endHangs":
      case "repair":
        return channel.send({ command: step });
      case "stopDuringOutage":
        proxy.beginOutage("ReportConsumer", 300);
        return take("stop");
      case "hangConnections":
      case "loseCommitReplies":
      case "repairDatabase":
        return database!.take(step);
      case "switchServer":
        return database!.switchServer();
      case "unlockMark":
        return locks.dispose();
      case "pause":
        return clients.subscriptions.pauseSubscription({ name });
      case "resume":
        return clients.subscriptions.resumeSubscription({ name });
      case "retryNow":
        return clients.deliveries.retryWaitingDeliveries({ subscription: name });
      case "sendAgain":
        for (const each of await subscription.deliveries())
          await clients.deliveries.retryDelivery({ name: each.name });
        return undefined;
      case "backdate":
        return stage.weirDatabase.query(BACKDATE, [id]);
      case "killConnections":
        // They end one at a time. The idle connections go first, or a retry could begin on one of them and be killed too.
        return application.superuser.query(
          `select pg_terminate_backend(pid, 30000) ${connections} order by xact_start nulls first`,
          [id],
        );
    }
  }

  /** The scenario's own consumer must run first, or its neighbours could take the permit that is reserved for it. */
  async function supplyNeighbours(count: number): Promise<void> {
    await take({ until: { consumers: 1 } });
    await other!.publish(...events(count).map((event) => event.id));
  }

  async function judgeLedger(): Promise<void> {
    await take("stop");
    const usesDatabase = scenario.inbox === true || scenario.handler.startsWith("mark");
    if (usesDatabase)
      await waitFor(async () => {
        const open = `select state, query ${connections} and xact_start is not null`;
        expect((await application.superuser.query(open, [id])).rows, "open transactions").toEqual([]);
      });
    const deliveries = await observer.deliveries();
    const committed = usesDatabase ? await readCommitted(application, source) : undefined;
    await channel.send({ command: "flush" });
    judge(scenario, { published, deliveries, entries: channel.entries, committed });
  }

  try {
    await take({ publish: scenario.events });
    await take({ start: scenario });
    if (neighbours?.events) await supplyNeighbours(neighbours.events);
    for (const step of [...(scenario.steps ?? []), { until: scenario.outcome }]) await take(step);
  } catch (error) {
    // Stopping waits for the handlers, so one that still hangs would turn this failure into a timeout.
    await take("endHangs");
    throw error;
  } finally {
    // This also runs after a step has failed, because a broken rule is the better explanation.
    await judgeLedger();
  }
  // The counts were right once. Nothing may have been added since.
  await expectOutcome(scenario.outcome, observer);
  await database?.resume();
  // The driver must read those replies first: postgres.js 3 never closes a reserved connection that is released after `end`.
  await channel.send({ command: "flush" });
  await channel.send({ command: "close" });
}

/**
 * Repeats a check until it passes. Checks compete with the consumers' calls for Weir's few connections, so the longer
 * one takes, the longer is the pause after it.
 */
async function waitFor(check: () => Promise<void>): Promise<void> {
  for (const deadline = performance.now() + WAIT_MS; ;) {
    const began = performance.now();
    try {
      return await check();
    } catch (error) {
      if (began > deadline) throw error;
    }
    await sleep(Math.min(150 + 4 * (performance.now() - began), 1_500));
  }
}

const BACKDATE = `
  update delivery.delivery set created_at = created_at - interval '1 h', queued_at = queued_at - interval '1 h'
  where subscription = (select key from delivery.subscription where id = $1)`;

async function readCommitted({ owner }: Application, source: string): Promise<Committed> {
  const { rows } = await owner.query<Committed>(
    `select array(select id from work where source = $1 order by seq) as work,
      array(select extensions ->> 'causationid' from weir.outbox where source = $1) as recorded`,
    [source],
  );
  return rows[0]!;
}
