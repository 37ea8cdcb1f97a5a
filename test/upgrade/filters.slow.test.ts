import { mkdtempDisposableSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";

import { migrate } from "#event-store/setup.ts";
import { RecoveryMode } from "#gen/weir/v1/delivery_pb.ts";

import { type Child } from "../../dev/process/child.ts";
import { runWithEnv } from "../support/cli/command.ts";
import {
  type DeliveryFixture,
  startDeliveryFixture,
  type TestSubscription,
} from "../support/deliveries/fixture.ts";
import { untilCompleted } from "../support/deliveries/recovery.ts";
import { silentLogger } from "../support/logger.ts";
import { hasHistory } from "../support/repository.ts";
import { createClients } from "../support/server/clients.ts";
import { install } from "./installation.ts";

// Release 0.14.0 has neither IN nor timestamp(), and no severity for WARNING. The tests run in order, and until the last
// two its worker is the only one.

const SLOWLY = { timeout: 30_000, interval: 200 };
const AS_TEXT = 'data.at >= "2026-12-01T00:00:00-08:00"';
const AS_TIME = 'timestamp(data.at) >= "2026-12-01T00:00:00-08:00"';
const EARLY = JSON.stringify({ at: "2026-12-01T07:00:00Z" });
const LATE = JSON.stringify({ at: "2026-12-01T08:00:00Z" });

describe.runIf(hasHistory())("filters beside and after 0.14.0", { timeout: 90_000 }, () => {
  const stack = new AsyncDisposableStack();
  let old: DeliveryFixture;
  let current: DeliveryFixture;
  let oldWorker: Child;
  let byText: TestSubscription;

  beforeAll(async () => {
    const installation = stack.use(await install("0.14.0"));
    const { databaseUrl, released } = installation;
    const env = { ...installation.env, WEIR_JWT_SECRET: "a secret that both servers share, for tokens" };
    await migrate({ url: databaseUrl, logger: silentLogger });
    old = stack.use(await startDeliveryFixture({ databaseUrl, env, workers: false, root: released.root }));
    oldWorker = await old.weir.startWorker();
    current = stack.use(await startDeliveryFixture({ databaseUrl, env, workers: false }));
    byText = await old.pull({}, { filter: AS_TEXT });
    await byText.publish({ id: "old", severitytext: "WARNING" });
  }, 120_000);
  afterAll(() => stack.disposeAsync());

  async function idsOf(filter: string, { search } = current.clients): Promise<string[]> {
    const { events } = await search.searchEvents({ filter });
    return events.map(({ cloudEvent }) => cloudEvent!.id).toSorted();
  }

  test("the older release reads every list that is saved", async () => {
    const { deliveries, erasures, deadLetters, tenants, subscriptions } = current.clients;
    const listed = await current.pull({}, { filter: "id IN (a, b, c)" });
    await listed.publish("a", "b", "c", "d");
    expect(await listed.deliveries()).toHaveLength(3);

    const subscription = listed.name;
    const cancel = await deliveries.cancelDeliveries({ subscription, filter: "id IN (a, b)", dryRun: false });
    expect((await untilCompleted(current.clients, cancel.recovery!)).counts).toMatchObject({ cancelled: 2n });
    const undo = { subscription, mode: RecoveryMode.UNDO_CANCEL, since: { seconds: 0n }, dryRun: false };
    await deliveries.recoverDeliveries({ ...undo, filter: "id IN (a)" });
    await listed.until("a", "PENDING");

    const { secret } = await tenants.createViewerToken({ types: ["com.*"], filter: "id IN (a, d)" });
    expect(await idsOf("", createClients(old.weir.baseUrl, secret))).toEqual(["a", "d"]);

    await listed.publish({ id: "e", subject: "ann" }, { id: "f", subject: "robert" });
    await erasures.startErasure({ filter: "subject IN (ann, jo)", dryRun: false });
    const containing = { text: "robert", filter: "id IN (f, g)" };
    await erasures.startErasure({ containing, cancelDeliveries: true, dryRun: false });
    await expect.poll(() => idsOf("id IN (e, f) subject:*"), SLOWLY).toEqual([]);

    const { redrive } = await deadLetters.startRedrive({ filter: "id IN (a, b)", dryRun: false });
    expect(redrive!.filter).toBe('id = "a" OR id = "b"');
    const expecting = { filter: "id = none", expect: { filter: "id IN (a, b)", within: { seconds: 60n } } };
    const created = await subscriptions.createSubscription({
      subscriptionId: "expects",
      subscription: expecting,
    });
    expect(created.subscription!.expect!.filter).toBe("(id = a OR id = b)");
  });

  test("the older worker leaves a cancellation with a plan to an upgraded one", async () => {
    const { deliveries } = current.clients;
    const queue = await current.pull();
    await queue.publish("planned");
    const request = { subscription: queue.name, all: true };
    const { planToken } = await deliveries.cancelDeliveries(request);
    await queue.publish("later");
    const { name } = (await deliveries.cancelDeliveries({ ...request, planToken, dryRun: false })).recovery!;
    const read = async () => (await deliveries.getRecovery({ name })).recovery!;
    await expect.poll(async () => (await read()).error, SLOWLY).toContain("too old for this recovery");
    expect((await read()).counts).toMatchObject({ cancelled: 0n });
    await deliveries.cancelRecovery({ name });
  });

  test("nothing saves a list that is too long, or timestamp()", async () => {
    const { deliveries, erasures, deadLetters, subscriptions } = current.clients;
    const { name } = byText;
    const calls: ((filter: string) => Promise<unknown>)[] = [
      (filter) => current.pull({}, { filter }),
      (filter) => subscriptions.updateSubscription({ subscription: { name, filter } }),
      (filter) =>
        subscriptions.createSubscription({
          subscriptionId: "refused",
          subscription: { expect: { filter, within: { seconds: 60n } } },
        }),
      (filter) => deliveries.cancelDeliveries({ subscription: name, filter, dryRun: false }),
      (filter) =>
        deliveries.recoverDeliveries({
          subscription: name,
          filter,
          since: {},
          mode: RecoveryMode.FAILED,
          dryRun: false,
        }),
      (filter) => erasures.startErasure({ filter, dryRun: false }),
      (filter) => erasures.startErasure({ containing: { text: "some text", filter } }),
    ];
    const long = `subject IN (${Array.from({ length: 200 }, (_, at) => `order-${at}`).join()})`;
    for (const call of calls) {
      await expect(call(long)).rejects.toThrow("Weir saves a list as one condition for each value");
      await expect(call(AS_TIME)).rejects.toThrow("while an older version of Weir is running");
    }
    await expect(deadLetters.startRedrive({ filter: long, dryRun: false })).rejects.toThrow(
      "Weir saves a list",
    );
    for (const filter of [long, AS_TIME]) expect(await idsOf(filter)).toEqual([]);
  });

  test("applying a file again changes neither a list nor a saved comparison of timestamps as text", async () => {
    using folder = mkdtempDisposableSync(join(tmpdir(), "weir-filters-"));
    const file = join(folder.path, "subscriptions.yaml");
    const subscriptions = {
      [byText.name.split("/")[1]!]: { filter: AS_TEXT, pull: {} },
      applied: { filter: "type IN (a, b)", pull: {} },
    };
    writeFileSync(file, JSON.stringify({ subscriptions }));
    const env = { WEIR_URL: current.weir.baseUrl, WEIR_TOKEN: await current.weir.token() };
    const apply = (...args: string[]) => runWithEnv(env, ["subscriptions", "apply", file, ...args]);
    expect(await apply("--yes")).toMatchObject({ code: 0, stdout: expect.not.stringContaining(byText.name) });
    expect(await apply("--dry-run")).toMatchObject({
      code: 0,
      stdout: expect.stringContaining("Nothing to change."),
    });
  });

  test("after the upgrade timestamp() can be saved, and the saved filter still compares text", async () => {
    await Promise.all([oldWorker.stop(), old.weir.server.stop()]);
    await current.weir.startWorker();
    const byTime = await current.pull({}, { filter: AS_TIME });
    await byTime.publish({ id: "early", data: EARLY }, { id: "late", data: LATE });
    expect(await idsOf(AS_TIME)).toEqual(["late"]);
    expect(await byTime.deliveries()).toHaveLength(1);
    const { deliveries } = await current.clients.deliveries.listDeliveries({ parent: byText.name });
    expect(deliveries).toHaveLength(2);
  });

  test("an event keeps the severity with which it was stored, in every reader", async () => {
    const { search, deliveries } = current.clients;
    const severe = await current.pull({}, { filter: "ext.severitytext:* severity >= WARN" });
    await severe.publish({ id: "new", severitytext: "WARNING" });
    const filter = "id IN (old, new)";
    expect(await idsOf(`${filter} severity >= WARN`)).toEqual(["new"]);

    const { events } = await search.searchEvents({ filter });
    const got = await Promise.all(events.map(async ({ name }) => (await search.getEvent({ name })).event!));
    for (const each of [events, got])
      expect(each.map(({ severityNumber }) => severityNumber)).toEqual([13, 0]);
    const sums = await Array.fromAsync(search.aggregateEvents({ filter, groupBy: ["severity"] }));
    expect(sums.at(-1)!.message.value).toHaveProperty("groups.length", 2);
    const missing = { subscription: severe.name, mode: RecoveryMode.MISSING, since: {} };
    expect((await deliveries.recoverDeliveries(missing)).recovery!.counts).toMatchObject({ created: 0n });
  });
});
