import { randomBytes } from "node:crypto";
import { tmpdir } from "node:os";
import { afterAll, beforeAll, expect, it, onTestFinished, vi } from "vitest";

import { AttemptOutcome, DeliveryState } from "#gen/weir/v1/delivery_pb.ts";
import { type Finding } from "#runtime/finding.ts";

import { type Child } from "../../dev/process/child.ts";
import { startCommand } from "../support/cli/command.ts";
import { readStatus } from "../support/cli/status.ts";
import { queryOnce } from "../support/postgres/query.ts";
import { logOf } from "../support/weir.ts";
import {
  type DeliveryFixture,
  millis,
  startDeliveryFixture,
  type TestSubscription,
} from "../support/deliveries/fixture.ts";
import { startReceiver } from "../support/deliveries/receiver.ts";

vi.setConfig({ testTimeout: 120_000 });
const soon = { timeout: 30_000, interval: 250 };

const [KEY, WRONG_KEY] = [randomBytes(32).toString("base64"), randomBytes(32).toString("base64")];
/** Sets a process's clock back by five minutes, until it gets SIGUSR2. */
const SLOW_CLOCK = `
const now = Date.now;
Date.now = () => now() - 300_000;
process.on("SIGUSR2", () => (Date.now = now));`;

let fixture: DeliveryFixture;
beforeAll(async () => {
  const env = { WEIR_SECRET_KEYS: KEY, WEIR_WORKER_ROLES: "deliver" };
  fixture = await startDeliveryFixture({ workers: false, env });
  await fixture.weir.startWorker({ WEIR_WORKER_ROLES: "persist,maintain" });
});
afterAll(() => fixture[Symbol.asyncDispose]());

const count = async (from: string) =>
  (await queryOnce(fixture.weir.databaseUrl, `select from ${from}`)).length;
const workerId = ({ pid }: Child) => `\\S+/${pid}/\\w+`;

async function startWorker(env = {}): Promise<Child> {
  const child = await fixture.weir.startWorker(env);
  onTestFinished(() => child.stop());
  await expect.poll(() => count(`delivery.worker where name like '%/${child.pid}/%'`), soon).toBe(1);
  return child;
}

/** Two webhooks with consecutive keys, so that each of two workers has one. */
async function createWebhooks(url: string): Promise<TestSubscription[]> {
  const retry = { delays: [millis(3_600_000)] };
  const hooks = [await fixture.webhook({ url }, { retry }), await fixture.webhook({ url }, { retry })];
  onTestFinished(async () => {
    for (const { name } of hooks) await fixture.clients.subscriptions.deleteSubscription({ name });
  });
  return hooks;
}

const status = async () => (await readStatus(fixture.weir)).problems;

/** The problems that `weir doctor` finds with keys and workers. */
async function doctor(key: string): Promise<string[]> {
  const env = { WEIR_DATABASE_URL: fixture.weir.databaseUrl, WEIR_SECRET_KEYS: key };
  const { stdout } = await startCommand(["doctor", "--json"], { cwd: tmpdir(), env }).ended;
  return (JSON.parse(stdout) as { findings: Finding[] }).findings
    .filter((each) => each.status === "problem" && ["Secret keys", "Workers"].includes(each.check))
    .map(({ message }) => message);
}

async function failing(): Promise<string[]> {
  const { subscriptions } = await fixture.clients.subscriptions.listSubscriptions({ failing: true });
  return subscriptions.map(({ name }) => name);
}

it("a worker with the wrong WEIR_SECRET_KEYS leaves its webhooks to the other, and is reported until it stops", async () => {
  await using receiver = await startReceiver();
  const hooks = await createWebhooks(receiver.url);
  await createWebhooks(`${receiver.url}/idle`);
  const names = hooks.map(({ name }) => name).toSorted();
  const wrong = await startWorker({ WEIR_SECRET_KEYS: WRONG_KEY });
  const named = new RegExp(`Worker ${workerId(wrong)} cannot sign .* WEIR_SECRET_KEYS`);

  // While no worker has the key, the webhooks are tried once, released and shown as failing.
  for (const hook of hooks) await hook.publish("alone");
  const tries = () => logOf(wrong).filter(({ message }) => message === "A webhook cannot be signed").length;
  await expect.poll(tries, soon).toBe(2);
  await expect.poll(() => count("delivery.queue where owner is not null"), soon).toBe(0);
  expect(await failing()).toEqual(names);
  expect(await doctor(WRONG_KEY)).toEqual([
    "WEIR_SECRET_KEYS lacks a key that some webhooks need.",
    expect.stringMatching(named),
  ]);
  for (const hook of hooks)
    expect(await hook.delivery("alone")).toMatchObject({ state: DeliveryState.PENDING, attempts: [] });
  expect(tries()).toBe(2);

  await startWorker();
  for (const hook of hooks) {
    await hook.publish("together");
    for (const id of ["alone", "together"]) expect((await hook.until(id, "DELIVERED")).attemptCount).toBe(1);
  }
  expect(await failing()).toEqual(names);
  const parts = ["secret keys", ...names];
  expect(await status()).toMatchObject(
    Object.fromEntries(parts.map((part) => [part, expect.stringMatching(named)])),
  );
  expect(await doctor(KEY)).toEqual([expect.stringMatching(named)]);

  await wrong.stop();
  expect(await failing()).toEqual([]);
  await expect.poll(status, soon).toEqual({});
});

it("a worker whose clock is five minutes off is reported, and retries a 4xx until the clock is right", async () => {
  await using receiver = await startReceiver(({ eventId }) => (eventId === "gone" ? 410 : 401));
  const hooks = await createWebhooks(receiver.url);
  const late = await startWorker({
    NODE_OPTIONS: `--import=data:text/javascript;base64,${btoa(SLOW_CLOCK)}`,
  });
  await startWorker();
  const named = new RegExp(`The clock of worker ${workerId(late)} is (29\\d|300) s behind PostgreSQL's`);
  await expect.poll(status, soon).toMatchObject({ clock: expect.stringMatching(named) });
  expect(await doctor(KEY)).toEqual([expect.stringMatching(named)]);

  async function outcomeOf(hook: TestSubscription, id: string): Promise<string> {
    await hook.publish(id);
    await expect.poll(async () => (await hook.delivery(id)).attempts.length, soon).toBeGreaterThan(0);
    const { state, attempts } = await hook.delivery(id);
    const nameIn = (names: object, value: number) =>
      Object.entries(names).find(([, each]) => each === value)![0];
    return `${nameIn(AttemptOutcome, attempts[0]!.outcome)} ${nameIn(DeliveryState, state)}`;
  }
  const outcomes = await Promise.all(hooks.map((hook) => outcomeOf(hook, "first")));
  expect(outcomes.toSorted()).toEqual(["REJECTED FAILED", "RETRYABLE RETRYING"]);
  const ofLate = hooks[outcomes.indexOf("RETRYABLE RETRYING")]!;
  expect(await outcomeOf(ofLate, "gone")).toBe("GONE PENDING");

  process.kill(late.pid, "SIGUSR2");
  await expect.poll(status, soon).not.toHaveProperty("clock");
  receiver.respond = () => 401;
  await fixture.clients.subscriptions.resumeSubscription({ name: ofLate.name });
  expect(await outcomeOf(ofLate, "corrected")).toBe("REJECTED FAILED");
});
