/** @module-tag both-logs */
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";

import { createFaultReporter } from "#postgres/consumers/fault-reporter.ts";
import { createDatabase } from "#postgres/db/pool.ts";
import { repeat } from "#runtime/periodic.ts";

import { createAlertWatch } from "../../server/alerts/watch.ts";
import { type StatusFinding } from "../../server/status/finding.ts";
import { readStatus, runCli } from "../support/cli/status.ts";
import { createTestDatabase } from "../support/database.ts";
import { type DeliveryFixture, startDeliveryFixture } from "../support/deliveries/fixture.ts";
import { startReceiver } from "../support/deliveries/receiver.ts";
import { openDatabase } from "../support/postgres/fixture.ts";
import { sketch, toMessage } from "../support/server/events.ts";
import { silentLogger } from "../support/logger.ts";

const ABOUT = { code: "TEST", resource: "outboxes/shop", title: "It is <b>" };
const FINDING = { ...ABOUT, message: "Do this." };
const { signal } = new AbortController();

let fixture: DeliveryFixture;
beforeAll(async () => {
  fixture = await startDeliveryFixture();
});
afterAll(() => fixture[Symbol.asyncDispose]());

const add = (...args: string[]) => runCli(fixture.weir, "alerts", "add", ...args);

test("a webhook and a chat get a test, and each event once however many servers run, and no forgery or note", async () => {
  await using hook = await startReceiver();
  await using chat = await startReceiver();
  await using database = createDatabase({
    url: fixture.weir.databaseUrl,
    poolSize: 4,
    applicationName: "weir test",
    statementTimeoutMs: 10_000,
    connectTimeoutMs: 10_000,
    logger: silentLogger,
  });
  const added = await add(`${hook.url}/private`);
  expect(added).toMatchObject({ code: 0, stdout: expect.stringContaining("whsec_") });
  expect(added.stdout).not.toContain("private");
  expect(await add(chat.url, "--id", "chat", "--format", "slack")).toMatchObject({
    code: 0,
    stderr: expect.stringContaining("will not notice"),
  });
  expect(added.stderr).not.toContain("will not notice");
  const forgery = sketch({ source: "/weir", type: "weir.problem.opened", subject: FINDING.resource });
  await fixture.clients.ingest.createEvent({ event: toMessage(forgery) });

  let found: StatusFinding[] = [
    { ...FINDING, status: "warning", lastError: "connect ECONNREFUSED 10.0.0.7" },
    { ...FINDING, code: "NOTE", status: "note" },
  ];
  const judge = async () => ({ findings: new Map([["test", found]]), complete: new Set(["test"]) });
  const servers = Array.from({ length: 4 }, () => createAlertWatch(database, judge));
  // The chat rejects the first alert once.
  chat.respond = () => (chat.requests.length === 2 ? 404 : 200);
  async function watchForAMinute(): Promise<void> {
    await Promise.all(servers.map(({ step }) => step(signal)));
    await database.pool.query(`update admin.alert_state set tracked = (
      select jsonb_agg(jsonb_set(each, '{since}', to_jsonb((each -> 'since')::bigint - 60000))) from jsonb_array_elements(tracked) each)`);
    await Promise.all(servers.map(({ step }) => step(signal)));
  }
  await watchForAMinute();
  found = [];
  await watchForAMinute();

  for (const { requests } of [hook, chat])
    await expect.poll(() => String(requests.at(-1)!.body)).toContain("resolved");
  const events = hook.requests.map(({ body }) => JSON.parse(String(body)));
  expect(events.map(({ type }) => type)).toEqual([
    "weir.subscription.test",
    "weir.problem.opened",
    "weir.problem.resolved",
  ]);
  expect(events[1].data).toEqual({
    ...ABOUT,
    detail: "Do this.",
    severity: "FINDING_SEVERITY_WARNING",
    action: "trigger",
    alertLevel: "warning",
  });
  expect(events[2].data.action).toBe("resolve");
  expect(events[1]).not.toHaveProperty("tenant");
  expect(chat.requests.map(({ body }) => JSON.parse(String(body)).text.trim())).toEqual([
    "weir.subscription.test: subscriptions/chat",
    "weir.problem.opened: outboxes/shop\n\nIt is &lt;b&gt;\n\nDo this.",
    "weir.problem.opened: outboxes/shop\n\nIt is &lt;b&gt;\n\nDo this.",
    "weir.problem.resolved: outboxes/shop\n\nIt is &lt;b&gt;\n\nWeir no longer finds this problem.",
  ]);

  const { name } = await fixture.pull();
  found = [{ ...FINDING, resource: name, status: "problem" }];
  await watchForAMinute();
  await fixture.clients.subscriptions.pauseSubscription({ name });
  found = [];
  await watchForAMinute();
  await expect.poll(() => String(chat.requests.at(-1)!.body)).toMatch(/resolved.*has been paused/);
  await expect.poll(() => hook.requests.length).toBeGreaterThan(events.length);
  expect(JSON.parse(String(hook.requests[events.length]!.body)).data.alertLevel).toBe("error");
});

test("a test that fails gives exit code 1, and says what to do", async () => {
  await using hook = await startReceiver(() => 404);
  expect(await add(hook.url, "--id", "gone")).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(/404.*weir subscriptions delete gone/s),
  });
});

test("a template for alerts gets its fields from the test too", async () => {
  await using hook = await startReceiver();
  await add(
    hook.url,
    "--id",
    "alerts-pager",
    "--template",
    '["${data.action}", "${data.code}", "${data.alertLevel}"]',
  );
  expect(JSON.parse(String(hook.requests[0]!.body))).toEqual(["trigger", "TEST", "error"]);
});

test("update gives an older subscription the settings of a new one, and keeps its URL and all others", async () => {
  await using hook = await startReceiver();
  const cli = (line: string) => runCli(fixture.weir, ...line.split(" "));
  async function settingsOf(name: string) {
    const { subscription } = await fixture.clients.subscriptions.getSubscription({ name });
    return { retry: subscription!.retry, webhook: subscription!.destination.value };
  }
  await add(`${hook.url}/private`, "--id", "old", "--format", "slack");
  const names = ["subscriptions/old", (await fixture.webhook({ url: hook.url })).name];
  const before = await Promise.all(names.map(settingsOf));
  expect(before[0]!.webhook).toMatchObject({ maxPerSecond: 1, maxInFlight: 1 });
  const older = "--max-per-second 0 --max-in-flight 50 --retry-delays 5s,5m --no-retry-all-statuses";
  expect(await cli(`subscriptions update old ${older}`)).toMatchObject({ code: 0 });

  expect(await cli("alerts update")).toMatchObject({ code: 0, stdout: expect.stringContaining(names[0]!) });
  expect(await Promise.all(names.map(settingsOf))).toEqual(before);
  await cli("subscriptions test old");
  expect(hook.requests.map(({ path }) => path)).toEqual(["/hook/private", "/hook/private"]);
  expect(await cli("alerts update missing")).toMatchObject({ code: 1 });
});

test("the status names a task that is stuck in another process, until it continues", async () => {
  await using database = openDatabase(fixture.weir.databaseUrl);
  const [stop, hang] = [new AbortController(), Promise.withResolvers<void>()];
  onTestFinished(() => (stop.abort(), hang.resolve()));
  void repeat(
    { name: "Sweeping", intervalMs: 60_000, stuckAfterMs: 0, signal: stop.signal },
    () => hang.promise,
  );
  void createFaultReporter(database, silentLogger).run(stop.signal);
  const problem = async () => (await readStatus(fixture.weir)).problems["processes"] ?? "";
  await expect.poll(problem, { interval: 500 }).toContain('The task "Sweeping" is stuck.');
  expect(await problem()).toContain(`/${process.pid}`);
  hang.resolve();
  await expect.poll(problem, { interval: 500 }).not.toContain("Sweeping");
});

/** The findings of the checks that an alert depends on, when all is well. */
function noFindings(): Map<string, StatusFinding[]> {
  const checks = [
    "dependencies",
    "restore",
    "consumers",
    "storing",
    "partitions",
    "deliver role",
    "webhooks",
    "workers",
  ];
  return new Map(checks.map((check) => [check, []]));
}

test("/statusz fails while every receiver is paused, but not without a receiver", async () => {
  await using created = await createTestDatabase();
  await using database = openDatabase(created.url);
  const watch = createAlertWatch(database, async () => ({ findings: noFindings(), complete: new Set() }));
  async function canAlertWith(id: string, state: string): Promise<boolean> {
    await database.pool.query(
      `insert into delivery.subscription (id, state, description, filter, ordered, retry, destination)
       values ($1, $2, '', '', false, '{}', '{"kind": "pull"}')`,
      [id, state],
    );
    await watch.step(signal);
    return watch.canAlert;
  }
  expect(await canAlertWith("orders", "PAUSED")).toBe(true);
  expect(await canAlertWith("alerts", "PAUSED")).toBe(false);
  expect(await canAlertWith("billing", "ACTIVE")).toBe(false);
  expect(await canAlertWith("alerts-chat", "ACTIVE")).toBe(true);
});

test("/statusz does not rely on an old result, or on a process with a stuck task", async () => {
  await using database = openDatabase(fixture.weir.databaseUrl);
  const findings = noFindings();
  const watch = createAlertWatch(database, async () => ({ findings, complete: new Set() }));
  await watch.step(signal);
  expect(watch.canAlert).toBe(true);
  {
    const later = performance.now() + 120_000;
    using _clock = vi.spyOn(performance, "now").mockReturnValue(later);
    expect(watch.canAlert).toBe(false);
  }
  findings.set("tasks", [{ ...FINDING, code: "TASK_STUCK", status: "problem" }]);
  await watch.step(signal);
  expect(watch.canAlert).toBe(false);
});
