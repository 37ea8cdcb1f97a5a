import { inspect } from "node:util";
import { beforeEach, expect, test } from "vitest";

import { type Destination } from "#core/subscriptions/subscription.ts";
import { listSubscriptions } from "#postgres/subscriptions/read.ts";
import { pauseSubscription, resumeSubscription } from "#postgres/subscriptions/store.ts";

import { checkSubscriptions, checkTenants } from "../../../server/status/subscriptions.ts";
import { createQueue } from "../../support/deliveries/queue.ts";
import { useDatabase } from "../../support/postgres/fixture.ts";

const suite = useDatabase();
const { signal } = new AbortController();
const run = (text: string) => suite.db.pool.query(text);

beforeEach(async () => void (await run("update delivery.subscription set deleted_at = now()")));

function pass(minutes: number) {
  const back = (column: string) => `${column} = ${column} - interval '${minutes} min'`;
  return run(`
    update delivery.delivery set ${back("due_at")}, ${back("finished_at")};
    update delivery.subscription set ${back("updated_at")};
    update delivery.queue set ${back("last_success_at")};
    update delivery.failure_summary set ${back("last_error_at")};
    update delivery.recovery set ${back("started_at")}`);
}

/** The only subscription's condition and finding. The list of failing subscriptions must agree with them. */
async function judged(): Promise<string> {
  const query = { owner: undefined, restriction: { tenant: undefined }, text: "", state: undefined };
  const list = (isFailing: boolean) =>
    listSubscriptions(suite.db, { ...query, isFailing, after: "", limit: 9 });
  const { findings } = await checkSubscriptions(suite.db, signal);
  expect(await list(true)).toHaveLength(findings.filter(({ status }) => status !== "note").length);
  const [view] = await list(false);
  return [view!.condition, ...findings.flatMap(({ status, code }) => [status, code])].join(" ");
}

test("deliveries that nobody pulls are a warning, unlike a backlog that is being worked off or is paused", async () => {
  const notPulled = "NOT_PULLED warning SUBSCRIPTION_NOT_PULLED";
  const queue = await createQueue(suite.db);
  await pass(60);
  // One more than a pull takes.
  await queue.store(Object.fromEntries(Array.from({ length: 11 }, (_, index) => [index, 0])));
  await pass(14);
  expect(await judged()).toBe("HEALTHY");
  await pass(2);
  expect(await judged()).toBe(notPulled);
  const leases = await queue.pull();
  expect(await judged()).toBe("HEALTHY");
  await queue.end(leases, "SUCCEEDED");
  expect(await judged()).toBe("HEALTHY");
  await queue.locked(pauseSubscription);
  await pass(16);
  expect(await judged()).toBe("PAUSED");
  await queue.locked(resumeSubscription);
  expect(await judged()).toBe("HEALTHY");
  await pass(16);
  expect(await judged()).toBe(notPulled);
  await run("update delivery.delivery set source = '/weir'");
  expect(await judged()).toBe("HEALTHY");
});

test("a failing handler is a problem that does not quote it, and stays one when the consumer stops", async () => {
  const queue = await createQueue(suite.db);
  await queue.store(Object.fromEntries(Array.from({ length: 11 }, (_, index) => [index, 0])));
  await pass(16);
  await queue.end(await queue.pull(), "RETRYABLE", 0);
  expect(await judged()).toBe("HANDLER_FAILING problem SUBSCRIPTION_FAILING");
  await run("update delivery.failure_summary set last_error = 'ada@example.com'");
  expect((await checkSubscriptions(suite.db, signal)).findings[0]).not.toHaveProperty("lastError");
  expect(inspect(await checkSubscriptions(suite.db, signal), { depth: null })).not.toContain("ada@");
  await pass(16);
  expect(await judged()).toBe("NOT_PULLED_WITH_FAILURES problem SUBSCRIPTION_NOT_PULLED");
  await queue.drain();
  expect(await judged()).toBe("HEALTHY");
});

test("one failed delivery after a success is not a failing handler, but a second failure is", async () => {
  const queue = await createQueue(suite.db);
  const failAttempt = async () => queue.end(await queue.pull(), "RETRYABLE", 0);
  await queue.store({ sent: 0 });
  await queue.drain();
  await queue.store({ bounced: 0 });
  await failAttempt();
  await failAttempt();
  expect(await judged()).toBe("RECENT_FAILURES problem SUBSCRIPTION_FAILING");
  await queue.store({ next: 0 });
  for (let attempt = 1; attempt <= 2; attempt += 1) {
    await failAttempt();
    expect(await judged()).toBe("HANDLER_FAILING problem SUBSCRIPTION_FAILING");
  }
});

test("a cancellation that holds deliveries back is named, and the consumer is not blamed", async () => {
  const queue = await createQueue(suite.db);
  await queue.store({ a: 0 });
  await queue.cancel();
  expect(await judged()).toBe("HEALTHY");
  await pass(16);
  expect(await judged()).toBe("AWAITING_CANCELLATION note SUBSCRIPTION_AWAITING_CANCELLATION");
});

test("an endpoint's outage is one finding through all its conditions, until a day after the last failure", async () => {
  const queue = await createQueue(suite.db, { destination: { kind: "webhook" } as Destination });
  await queue.store({ a: 0 });
  await pass(16);
  await run(`insert into delivery.failure_summary (subscription) values (${queue.key})`);
  for (const [change, condition] of [
    ["queue set lane = 'SLOW'", "SLOW"],
    ["queue set failing_since = now()", "RETRYING"],
    [
      "delivery set state = 'FAILED', failure_reason = 'EXPIRED', finished_at = now(), due_at = null",
      "FAILING",
    ],
    [`queue set circuit = '{"state": "CLOSED", "holdUntil": 1e14}'`, "THROTTLED"],
    [`queue set circuit = '{"state": "OPEN", "holdUntil": 1e14}'`, "CIRCUIT_OPEN"],
    ["queue set circuit = null, failing_since = null, lane = 'FAST'", "RECENT_FAILURES"],
  ]) {
    await run(`update delivery.${change} where subscription = ${queue.key}`);
    expect(await judged()).toBe(`${condition} problem SUBSCRIPTION_FAILING`);
  }
  await queue.locked(pauseSubscription);
  expect(await judged()).toBe("PAUSED_WITH_FAILURES note SUBSCRIPTION_PAUSED_WITH_FAILURES");
  await queue.locked(resumeSubscription);
  await pass(24 * 60);
  expect(await judged()).toBe("HEALTHY");
});

test("findings are limited, problems come first, and tenants' endpoints are only counted", async () => {
  await (await createQueue(suite.db)).store({ a: 0 });
  await createQueue(suite.db);
  expect((await checkSubscriptions(suite.db, signal)).summaries).toEqual([
    { part: "subscriptions", detail: "2 active" },
  ]);
  await pass(16);
  expect(await checkTenants(suite.db, signal)).toEqual([]);
  await run(`
    insert into delivery.subscription (id, description, filter, ordered, retry, destination)
    select prefix || n, '', '', false, '{}', '{"kind": "webhook", "missingCredentials": ["url"]}'
    from generate_series(1, 52) as n, unnest('{shop-, acme/shop-}'::text[]) as prefix;
    insert into delivery.queue (subscription) select key from delivery.subscription on conflict do nothing`);
  // These 52 and the first queue, which nobody pulls, make 53 findings. By default, 50 are listed.
  const { findings, summaries, isComplete } = await checkSubscriptions(suite.db, signal);
  expect(isComplete).toBe(false);
  expect(await checkSubscriptions(suite.db, signal, 53)).toMatchObject({
    isComplete: true,
    findings: { length: 53 },
  });
  expect(summaries).toEqual([{ part: "other subscriptions", detail: "1 without problems" }]);
  expect(findings).toMatchObject([
    ...Array.from({ length: 50 }, () => ({ code: "SUBSCRIPTION_CREDENTIALS_MISSING" })),
    { code: "MORE_SUBSCRIPTIONS", status: "problem", message: expect.stringContaining("Not listed: 3.") },
  ]);
  expect(await checkTenants(suite.db, signal)).toMatchObject([
    { status: "warning", message: expect.stringContaining("Failing endpoints: 52.") },
  ]);
});
