import { test } from "vitest";

import { createAlertWatch } from "../../server/alerts/watch.ts";
import { checkSubscriptions } from "../../server/status/subscriptions.ts";
import { runCli } from "../support/cli/status.ts";
import { startDeliveryFixture } from "../support/deliveries/fixture.ts";
import { startReceiver } from "../support/deliveries/receiver.ts";
import { openDatabase } from "../support/postgres/fixture.ts";

const { signal } = new AbortController();
const patiently = { timeout: 60_000, interval: 500 };

const PASS_A_MINUTE = `update admin.alert_state set tracked = (
  select coalesce(jsonb_agg(each || (
    select jsonb_object_agg(key, value::bigint - 60000) from jsonb_each(each) where key ~ '(At|[sS]ince)$')), '[]')
  from jsonb_array_elements(tracked) each)`;

test("a chat that allows one request a second is told how real endpoints fail", async ({ expect }) => {
  await using fixture = await startDeliveryFixture({ serve: true });
  await using database = openDatabase(fixture.weir.databaseUrl);
  const messages: string[] = [];
  let acceptedAt = -Infinity;
  await using chat = await startReceiver(({ body }) => {
    if (performance.now() - acceptedAt < 1_000) return 429;
    acceptedAt = performance.now();
    const { data } = JSON.parse(String(body));
    messages.push(`${data.action} ${data.title.replace(/^Subscription .*: /, "")}`);
    return 200;
  });
  await runCli(fixture.weir, "alerts", "add", chat.url);

  // The chat's own subscription fails for a second after a 429, which the shortened minutes would turn into an alert.
  const find = async () =>
    (await checkSubscriptions(database, signal)).findings.filter(
      ({ resource }) => resource !== "subscriptions/alerts",
    );
  const watch = createAlertWatch(database, async () => ({
    findings: new Map([["subscriptions", await find()]]),
    complete: new Set(["subscriptions"]),
  }));
  /** Waits until so many subscriptions have a condition, and lets six minutes pass. */
  async function expectAlerts(count: number, condition: string, expected: readonly string[]): Promise<void> {
    await expect
      .poll(async () => (await find()).filter(({ title }) => title.endsWith(condition)), patiently)
      .toHaveLength(count);
    messages.length = 0;
    for (let minute = 0; minute < 6; minute += 1) {
      await watch.step(signal);
      await database.pool.query(PASS_A_MINUTE);
    }
    await expect.poll(() => messages, patiently).toEqual(expected);
  }

  await using endpoint = await startReceiver(() => 400);
  const orders = await fixture.webhook({ url: endpoint.url });
  await orders.publish("rejected");
  await expectAlerts(1, "failing", ["trigger failing"]);
  endpoint.respond = () => 500;
  for (const id of ["a", "b", "c", "d", "e"]) await orders.publish(id);
  await expectAlerts(1, "circuit open", ["trigger circuit open"]);
  endpoint.respond = () => 410;
  await fixture.clients.subscriptions.resumeSubscription({ name: orders.name });
  await orders.publish("gone");
  await expectAlerts(1, "disabled", ["trigger disabled"]);

  async function disableMore(count: number): Promise<void> {
    for (let at = 0; at < count; at += 1)
      await (await fixture.webhook({ url: endpoint.url })).publish("gone");
  }
  await disableMore(12);
  await expectAlerts(13, "disabled", ["trigger 12 resources need attention"]);
  await disableMore(10);
  await expectAlerts(23, "disabled", Array<string>(10).fill("trigger disabled"));
});
