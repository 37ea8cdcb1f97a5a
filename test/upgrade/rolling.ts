import { readFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { afterAll, beforeAll, describe, expect, test } from "vitest";

import { DeliveryState, RecoveryMode, RecoveryState } from "#gen/weir/v1/delivery_pb.ts";
import { WebhookFormat } from "#gen/weir/v1/subscription_pb.ts";
import { migrate } from "#event-store/setup.ts";
import { SHOW_FEATURE_LEVEL } from "#postgres/db/version-gate.ts";

import { type Child } from "../../dev/process/child.ts";
import { runWithEnv } from "../cli/command.ts";
import { type DeliveryFixture, startDeliveryFixture, type TestSubscription } from "../deliveries/fixture.ts";
import { type Receiver, startReceiver } from "../deliveries/receiver.ts";
import { untilCompleted } from "../deliveries/recovery.ts";
import { queryOnce } from "../faults/query.ts";
import { postEvent } from "../keys/publish.ts";
import { diagnose } from "../postgres/compatibility/diagnose.ts";
import { decompressLog } from "../postgres-log/harness.ts";
import { createClients, httpRejectionOf, rejectionOf } from "../server/clients.ts";
import { sketch, toMessage } from "../server/events.ts";
import { defaultEventLog } from "../support/event-log.ts";
import { createApiKey } from "../support/keys.ts";
import { silentLogger } from "../support/logger.ts";
import { createCaller } from "../telemetry/caller.ts";
import { install, type Installation } from "./installation.ts";
import { LATEST_RELEASE } from "./released.ts";

// From a release to this code and back, while events flow. The tests run in order.

const SLOW = 180_000;
const SLOWLY = { timeout: 120_000, interval: 200 };
const WEBHOOKS_OF_EACH = 8;
const LARGE_DATA = "compressible ".repeat(500);
const COMPRESSED = "select from event_log.batch where get_byte(records, 0) = 2";
const NONE = { repeated: 0, overlaps: [] };
const NO_OLDER = /^No older server or worker is connected\.$/;

/** Declares the tests of a rolling upgrade from the latest release, on the calling file's event log. */
export function describeRollingUpgrade(): void {
  describe(`a rolling upgrade from ${LATEST_RELEASE}`, () => {
    declareTests();
  });
}

/** Whether this code has a gated feature that the release lacks. */
async function lacksFeature(root: string): Promise<boolean> {
  const gate = (await import(join(root, "postgres/db/version-gate.ts"))) as { SHOW_FEATURE_LEVEL: string };
  const levelOf = (statement: string): number => Number(/'weir\.feature_level', '(\d+)'/.exec(statement)![1]);
  return levelOf(gate.SHOW_FEATURE_LEVEL) < levelOf(SHOW_FEATURE_LEVEL);
}

function declareTests(): void {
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

  /** What the version gate finds, as `weir doctor` reports it. */
  const olderProcesses = async (): Promise<string | undefined> =>
    (await diagnose(installation.databaseUrl, { WEIR_KAFKA_BROKERS: installation.brokers }))[
      "PostgreSQL processes"
    ]?.message;

  beforeAll(async () => {
    installation = stack.use(await install(LATEST_RELEASE));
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

  test("the release grants nothing for events.write:SOURCE and events.read:TYPE", async () => {
    const { weir } = previous!;
    const scopes = ["events.write:/own", "events.read:own.*"];
    const denied = { reason: "SCOPE_MISSING" };
    for (const token of [
      await createApiKey(weir, { scopes }),
      await weir.token({ scope: scopes.join(" ") }),
    ]) {
      expect(await httpRejectionOf(await postEvent(weir, token, "/own"))).toMatchObject(denied);
      expect(await rejectionOf(createClients(weir.baseUrl, token).search.searchEvents({}))).toMatchObject(
        denied,
      );
    }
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
      expect(await queryOnce(installation.databaseUrl, COMPRESSED)).toEqual([]);
      expect(faults()).toEqual(NONE);
    },
  );

  test("beside the release, viewer tokens are refused, and the release rejects a valid one", async () => {
    const create = () =>
      current!.clients.tenants.createViewerToken({ parent: "tenants/viewed", filter: "id = a" });
    expect((await rejectionOf(create())).reason).toBe("OLDER_VERSION_RUNNING");
    // As if the tenant had got its key before the release started.
    await queryOnce(
      installation.databaseUrl,
      `with tenant as (insert into admin.tenant values ('viewed') returning id)
      insert into admin.viewer_key (tenant, secret) select id, 'secret' from tenant`,
    );
    const { secret } = await create();
    const search = ({ weir }: DeliveryFixture) => createClients(weir.baseUrl, secret).search.searchEvents({});
    await search(current!);
    expect((await rejectionOf(search(previous!))).reason).toBe("TOKEN_INVALID");
  });

  test(
    "beside the release, a cancellation warns, and its undo on an ordered subscription is refused",
    { timeout: SLOW },
    async () => {
      const { deliveries } = current!.clients;
      const queue = await current!.pull({}, { ordered: true });
      expect((await deliveries.pullDeliveries({ subscription: queue.name })).mayPrefetch).toBe(false);
      await queue.publish("queued");
      const request = { subscription: queue.name, dryRun: false };
      const { recovery } = await deliveries.cancelDeliveries({ ...request, all: true });
      expect(recovery!.warnings).toContainEqual(expect.stringContaining("covers only stored events"));
      await untilCompleted(current!.clients, recovery!);
      const undo = { ...request, mode: RecoveryMode.UNDO_CANCEL, since: { seconds: 1n } };
      expect(await rejectionOf(deliveries.recoverDeliveries(undo))).toMatchObject({
        reason: "OLDER_VERSION_RUNNING",
      });
      expect((await queue.delivery("queued")).state).toBe(DeliveryState.CANCELLED);
    },
  );

  test(
    "the version gate names each process of the release until it has stopped, if it lacks a feature",
    { timeout: SLOW },
    async () => {
      const [both, server] = (await lacksFeature(installation.released.root))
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
    "a worker of the release that starts later leaves a cancellation to an upgraded one",
    { timeout: SLOW },
    async () => {
      const { clients, weir } = current!;
      const queue = await current!.pull();
      await queue.publish("stored");
      await currentWorker!.stop();
      await clients.ingest.createEvent({ event: toMessage(sketch({ source: queue.source })) });
      const request = { subscription: queue.name, all: true, dryRun: false };
      const { name } = (await clients.deliveries.cancelDeliveries(request)).recovery!;
      const states = async () => (await queue.deliveries()).map(({ state }) => state);

      const late = await weir.startWorker({ WEIR_WORKER_ROLES: "deliver" }, installation.released.root);
      await expect
        .poll(async () => (await clients.deliveries.getRecovery({ name })).recovery, SLOWLY)
        .toMatchObject({
          state: RecoveryState.RUNNING,
          error: expect.stringContaining("too old for this recovery") as string,
        });
      expect(await states()).toEqual([DeliveryState.PENDING]);

      currentWorker = await weir.startWorker();
      await untilCompleted(clients, { name });
      expect(await states()).toEqual([DeliveryState.CANCELLED, DeliveryState.CANCELLED]);
      await late.stop();
    },
  );

  test(
    "a worker of the release stops at a compressed batch, and stores it after `weir log decompress`",
    { timeout: SLOW },
    async ({ skip }) => {
      skip(installation.brokers !== "", "only the log in PostgreSQL has such batches");
      const { clients, weir } = current!;
      const query = (text: string) => queryOnce(installation.databaseUrl, text);
      const queue = await current!.pull();
      let count = 0;
      async function publish(data?: string): Promise<void> {
        await clients.ingest.createEvent({
          event: toMessage(sketch({ source: queue.source, subject: "one" }, data)),
        });
        count += 1;
      }
      await currentWorker!.stop();
      await expect.poll(() => publish(LARGE_DATA).then(() => query(COMPRESSED)), SLOWLY).toHaveLength(1);
      await publish();

      const late = await weir.startWorker({}, installation.released.root);
      await expect
        .poll(() => readFileSync(late.logFile, "utf8"), SLOWLY)
        .toContain("has format 2, which needs a newer version of Weir");
      const passed = `${COMPRESSED} and exists (
        select from consumer.checkpoint join event_log.partition as p using (topic, partition)
        where p.id = partition_id and next_offset >= end_offset)`;
      expect(await query(passed)).toEqual([]);

      expect(await decompressLog(installation.databaseUrl)).toBe("Decompressed 1 batch.\n");
      await expect.poll(() => queue.deliveries(), SLOWLY).toHaveLength(count);
      expect(await query("select from consumer.skip union all select from consumer.dead_letter")).toEqual([]);
      [currentWorker] = await Promise.all([weir.startWorker(), late.stop()]);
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
    const outcome = await installation.released
      .run("workers/setup.ts", [], installation.env)
      .then(() => "succeeded", String);
    expect(outcome).toMatch(migrations.length > 0 ? "The database is ahead of this code" : /^succeeded$/);
  });
}
