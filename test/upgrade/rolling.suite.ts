import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { createConnectTransport } from "@connectrpc/connect-web";
import { afterAll, beforeAll, describe, expect, test } from "vitest";

import { RecoveryMode } from "#gen/weir/v1/delivery_pb.ts";
import { WebhookFormat } from "#gen/weir/v1/subscription_pb.ts";
import { migrate } from "#event-store/setup.ts";
import { MINIMUM, SHOW_FEATURE_LEVEL } from "#postgres/db/version-gate.ts";

import { type Child } from "../../dev/process/child.ts";
import { createWeirClient } from "../../sdk/index.ts";
import { runWithEnv } from "../support/cli/command.ts";
import {
  type DeliveryFixture,
  startDeliveryFixture,
  type TestSubscription,
} from "../support/deliveries/fixture.ts";
import { type Receiver, startReceiver } from "../support/deliveries/receiver.ts";
import { untilCompleted } from "../support/deliveries/recovery.ts";
import { queryOnce } from "../support/postgres/query.ts";
import { diagnose } from "../support/postgres/diagnose.ts";
import { startConsuming } from "../support/sdk/consuming.ts";
import { createClients } from "../support/server/clients.ts";
import { sketch, toMessage } from "../support/server/events.ts";
import { defaultEventLog } from "../support/event-log.ts";
import { silentLogger } from "../support/logger.ts";
import { hasHistory } from "../support/repository.ts";
import { createCaller } from "../support/traced-caller.ts";
import { install, type Installation } from "./installation.ts";
import { isAtLeast, type Release, VERSIONS } from "../support/programs/released.ts";

// From a release to this code and back, while events flow. The tests run in order.

const SLOW = 180_000;
const SLOWLY = { timeout: 120_000, interval: 200 };
const WEBHOOKS_OF_EACH = 8;
const LARGE_DATA = "compressible ".repeat(500);
const COMPRESSED = "select from event_log.batch where get_byte(records, 0) = 2";
const NONE = { repeated: 0, overlaps: [] };
const NO_OLDER = /^No older server or worker is connected\.$/;

/** The releases that may run beside this code, oldest first. */
export const SUPPORTED: readonly Release[] = VERSIONS.filter((version) =>
  isAtLeast(version, MINIMUM.version),
);

/** Declares the tests of a rolling upgrade from each version, on the calling file's event log. */
export function describeRollingUpgrades(versions: readonly Release[]): void {
  describe.runIf(hasHistory()).each(versions)("a rolling upgrade from %s", (version) => {
    declareTests(version);
  });
}

/** Whether the release has a lower feature level than this code. */
async function hasLowerLevel(root: string): Promise<boolean> {
  const gate = (await import(join(root, "lib/postgres/db/version-gate.ts"))) as {
    SHOW_FEATURE_LEVEL: string;
  };
  const levelOf = (statement: string): number => Number(/'weir\.feature_level', '(\d+)'/.exec(statement)![1]);
  return levelOf(gate.SHOW_FEATURE_LEVEL) < levelOf(SHOW_FEATURE_LEVEL);
}

function declareTests(version: Release): void {
  const stack = new AsyncDisposableStack();
  let installation: Installation;
  let receiver: Receiver;
  let [previous, current]: DeliveryFixture[] = [];
  let [previousWorker, currentWorker]: Child[] = [];
  const hooks: TestSubscription[] = [];
  const overlaps: string[] = [];
  let sent = 0;
  let migrations: readonly string[];

  async function start(root?: string): Promise<[DeliveryFixture, Child]> {
    const { databaseUrl, env } = installation;
    const options = { databaseUrl, env, workers: false, ...(root !== undefined && { root }) };
    const fixture = stack.use(await startDeliveryFixture(options));
    return [fixture, await fixture.weir.startWorker()];
  }

  async function createWebhooks(fixture: DeliveryFixture): Promise<void> {
    for (let count = 0; count < WEBHOOKS_OF_EACH; count++) {
      const url = `${receiver.url}?${hooks.length}`;
      hooks.push(await fixture.webhook({ url, format: WebhookFormat.JSON, maxInFlight: 1 }));
    }
  }

  /** Keeps every webhook supplied until exactly these workers store and send, and then waits for every request. */
  async function sendUntilShared(
    { clients }: DeliveryFixture,
    workers: readonly Child[],
    data?: string,
  ): Promise<void> {
    const pids = workers.map(({ pid }) => pid).toSorted((a, b) => a - b);
    const pidsIn = (rows: string): string =>
      `array(select distinct split_part(owner, '/', 2)::int from ${rows} order by 1)`;
    const look = async (): Promise<unknown> => {
      const events = [...hooks, ...hooks].map(({ source }, at) =>
        toMessage(sketch({ source, subject: `${at}` }, data)),
      );
      // This SDK sends them, so the release must accept them.
      const traceContexts = events.map(() => createCaller().headers);
      await clients.ingest.batchCreateEvents({ events, traceContexts });
      sent += events.length;
      const text = `select ${pidsIn("consumer.checkpoint where updated_at > now() - interval '1 s'")} as storing,
      ${pidsIn("delivery.queue where owner is not null")} as sending`;
      return (await queryOnce(installation.databaseUrl, text))[0];
    };
    await expect.poll(look, SLOWLY).toEqual({ storing: pids, sending: pids });
    const ids = () => new Set(receiver.requests.map(({ headers }) => headers["webhook-id"]));
    await expect.poll(() => ids().size, SLOWLY).toBe(sent);
  }

  /** The requests that repeated an event, or that reached a webhook while it had another. */
  const faults = () => ({ repeated: receiver.requests.length - sent, overlaps });

  /** What `weir doctor` says about older processes. */
  const olderProcesses = async (): Promise<string | undefined> =>
    (await diagnose(installation.databaseUrl, { WEIR_KAFKA_BROKERS: installation.brokers }))[
      "PostgreSQL processes"
    ]?.message;

  beforeAll(async () => {
    installation = stack.use(await install(version));
    const open = new Set<string>();
    receiver = stack.use(
      await startReceiver(async ({ path }) => {
        if (open.has(path)) overlaps.push(path);
        open.add(path);
        await sleep(20);
        open.delete(path);
        return 200;
      }),
    );
    [previous, previousWorker] = await start(installation.released.root);
    await createWebhooks(previous);
  }, SLOW);
  afterAll(() => stack.disposeAsync(), SLOW);

  test("this CLI plans recoveries and cancellations on the release", async () => {
    const { weir } = previous!;
    const env = { WEIR_URL: weir.baseUrl, WEIR_TOKEN: await weir.token() };
    const run = (words: string) => runWithEnv(env, ["deliveries", ...words.split(" "), hooks[0]!.name]);
    expect((await run("recover --since now-1h")).stdout).toMatch(/^To retry +0$/m);
    const expected = { code: 0, stdout: expect.stringMatching(/^To (retry|cancel) +0$/m) as string };
    for (const words of ["recover --since now-1h --filter type=a", "cancel --all --pause"])
      expect(await run(`${words} --dry-run`)).toMatchObject(expected);
  });

  test("the release goes on through the migration", { timeout: SLOW }, async () => {
    const migrating = migrate({ url: installation.databaseUrl, logger: silentLogger });
    [migrations] = await Promise.all([migrating, sendUntilShared(previous!, [previousWorker!])]);
    await sendUntilShared(previous!, [previousWorker!]);
    expect(faults()).toEqual(NONE);
    const choice = await queryOnce(installation.databaseUrl, "select kind, is_used from admin.event_log");
    expect(choice).toEqual([{ kind: defaultEventLog(), is_used: true }]);
  });

  test(
    "both versions share storing and delivering, and send each event once",
    { timeout: SLOW },
    async () => {
      [current, currentWorker] = await start();
      await createWebhooks(current);
      await sendUntilShared(current, [previousWorker!, currentWorker], LARGE_DATA);
      const compressed = await queryOnce(installation.databaseUrl, COMPRESSED);
      expect(compressed.length > 0).toBe(defaultEventLog() === "postgres");
      expect(faults()).toEqual(NONE);
    },
  );

  test("the release accepts this version's viewer tokens, with and without a tenant", async () => {
    for (const request of [{ parent: "tenants/viewed" }, { types: ["order"] }]) {
      const { secret } = await current!.clients.tenants.createViewerToken({ ...request, filter: "id = a" });
      const { search } = createClients(previous!.weir.baseUrl, secret);
      expect((await search.searchEvents({})).events).toEqual([]);
    }
  });

  test("the release reads and updates this version's subscriptions, and shows its recoveries", async () => {
    const settings = { retry: { maxAttempts: 1 }, failureEvents: true, lateAfter: { seconds: 7_200n } };
    const { name } = await current!.pull({}, settings);
    const update = { subscription: { name, description: "New" } };
    const { subscription } = await previous!.clients.subscriptions.updateSubscription(update);
    expect(subscription).toMatchObject(settings);

    const narrowed = { mode: RecoveryMode.ALL, filter: 'type = "a"' };
    const request = { subscription: name, ...narrowed, since: { seconds: 1n }, dryRun: false };
    const { recovery } = await current!.clients.deliveries.recoverDeliveries(request);
    await untilCompleted(previous!.clients, recovery!);
    const shown = await previous!.clients.deliveries.getRecovery({ name: recovery!.name });
    expect(shown.recovery).toMatchObject(narrowed);
  });

  test.each(["binary", "JSON"])(
    "a consumer whose calls in %s reach both versions in turn loses no acknowledgement",
    async (format) => {
      const queue = await current!.pull({ lease: { seconds: 600n } });
      const ids = ["a", "b", "c", "d", "e", "f"];
      await queue.publish(...ids);
      let pulls = 0;
      const transport = createConnectTransport({
        baseUrl: "http://127.0.0.1",
        useBinaryFormat: format === "binary",
        async fetch(url, init) {
          const { pathname } = new URL(url as string);
          const { weir } =
            (pathname.endsWith("PullDeliveries") ? ++pulls : pulls) % 2 === 0 ? previous! : current!;
          (init!.headers as Headers).set("authorization", `Bearer ${await weir.token()}`);
          return fetch(weir.baseUrl + pathname, init);
        },
      });
      const consumer = startConsuming(createWeirClient({ transport }), queue, () => {}, {
        concurrency: 1,
        version: "1",
      });
      for (const id of ids) expect((await queue.until(id, "DELIVERED")).attemptCount).toBe(1);
      await consumer.stop();
    },
  );

  test(
    "`weir doctor` names each process of the release until it has stopped, if its level is lower",
    { timeout: SLOW },
    async () => {
      const [both, server] = (await hasLowerLevel(installation.released.root))
        ? [/running: a server at 127.0.0.1 .*, a worker at 127.0.0.1 /, /running: a server at [^,]*$/]
        : [NO_OLDER, NO_OLDER];
      expect(await olderProcesses()).toMatch(both);
      await Promise.all([previousWorker!.stop(), sendUntilShared(current!, [currentWorker!])]);
      await expect.poll(olderProcesses).toMatch(server);
      await previous!.weir.server.stop();
      await expect.poll(olderProcesses).toMatch(NO_OLDER);
    },
  );

  test(
    "the release starts again on the new schema, and takes everything back",
    { timeout: SLOW },
    async () => {
      [previous, previousWorker] = await start(installation.released.root);
      const stopping = Promise.all([currentWorker!.stop(), current!.weir.server.stop()]);
      await Promise.all([stopping, sendUntilShared(previous, [previousWorker])]);
      expect(faults()).toEqual(NONE);
    },
  );

  test("the release's `weir migrate` fails only if the schema is newer", { timeout: SLOW }, async () => {
    const outcome = await installation.migrate().then(() => "succeeded", String);
    expect(outcome).toMatch(migrations.length > 0 ? "The database is ahead of this code" : /^succeeded$/);
  });
}
