import { tmpdir } from "node:os";
import { afterAll, beforeAll, expect, test } from "vitest";

import { DeliveryState, RecoveryMode, RecoveryState } from "#gen/weir/v1/delivery_pb.ts";
import { SubscriptionState } from "#gen/weir/v1/subscription_pb.ts";

import { startDeliverRole, WITHOUT_DELIVER_ROLE } from "../support/deliveries/deliver-role.ts";
import {
  type DeliveryFixture,
  startDeliveryFixture,
  type TestSubscription,
} from "../support/deliveries/fixture.ts";
import { enterNewFolder, type Run, runWithEnv, startCommand } from "../support/cli/command.ts";
import { queryOnce } from "../support/postgres/query.ts";

let fixture: DeliveryFixture;
let env: Record<string, string>;
beforeAll(async () => {
  fixture = await startDeliveryFixture({ env: WITHOUT_DELIVER_ROLE });
  env = { WEIR_URL: fixture.weir.baseUrl, WEIR_TOKEN: await fixture.weir.token() };
}, 60_000);
afterAll(() => fixture[Symbol.asyncDispose]());

/** Runs `weir deliveries`. The words are split at spaces. */
const deliveries = (words: string): Promise<Run> => runWithEnv(env, ["deliveries", ...words.split(" ")]);

const stateOf = async ({ name }: TestSubscription): Promise<SubscriptionState> =>
  (await fixture.clients.subscriptions.getSubscription({ name })).subscription!.state;

const recoveriesOf = async ({ name }: TestSubscription) =>
  (await fixture.clients.deliveries.listRecoveries({ parent: name })).recoveries;

const untilIdle = (queue: TestSubscription): Promise<void> =>
  expect.poll(async () => (await recoveriesOf(queue))[0]?.state).toBe(RecoveryState.COMPLETED);

test("plans a cancellation, carries it out with --yes, and prints a command that undoes only that", async () => {
  const queue = await fixture.pull({});
  await queue.publish("earlier", { id: "wrong", type: "wrong" }, "right");
  await deliveries(`cancel ${(await queue.delivery("earlier")).name}`);
  const cancel = `cancel ${queue.name} --filter type=wrong`;
  expect(await deliveries(cancel)).toMatchObject({
    code: 0,
    stdout: expect.stringMatching(/^Filter +type ?= ?"?wrong"?\nTo cancel +1\n$/m) as string,
    stderr: expect.stringMatching(/Add --pause.*\nAdd --yes/) as string,
  });
  expect(JSON.parse((await deliveries(`cancel ${queue.name} --all --json`)).stdout)).toMatchObject({
    recovery: { mode: "RECOVERY_MODE_CANCEL", counts: { cancelled: "2" } },
  });
  expect((await deliveries(`cancel ${queue.name} --until now-30d`)).stderr).toContain("nothing to cancel");
  expect((await deliveries(`${cancel} --pause --yes --dry-run`)).stderr).toContain("without --dry-run");
  expect(await deliveries(`cancel ${queue.name} --filter type=typo --pause --yes`)).toMatchObject({
    code: 0,
    stderr: expect.stringMatching(/nothing to cancel.* not paused\.\n$/) as string,
  });
  expect(
    (await deliveries(`recover ${queue.name} --since now-1h --mode all --yes --dry-run`)).stderr,
  ).toMatch(/leaves out cancelled[^]*This is a plan/);
  expect([await recoveriesOf(queue), await stateOf(queue)]).toEqual([[], SubscriptionState.ACTIVE]);

  const { stderr } = await deliveries(`${cancel} --until 2100-01-01T00:00Z --pause --yes`);
  expect(stderr).toMatch(
    /^Paused .*\nDeliveries to cancel: 1\.\n[^]*stays paused.* weir subscriptions resume /,
  );
  await startDeliverRole(fixture.weir);
  await untilIdle(queue);
  await queue.until("wrong", "CANCELLED");
  expect((await deliveries(`recoveries ${queue.name}`)).stdout).toMatch(
    /completed +cancel +0 +1 .*events until 2100-.*wrong/,
  );

  const undo = /To undo it, run: weir deliveries (.*)/.exec(stderr)![1]!;
  expect((await deliveries(`${undo} --filter type=other`)).stdout).toMatch(/^To retry +0$/m);
  await queue.publish({ id: "by-hand", type: "wrong" });
  for (const id of ["right", "by-hand"]) await deliveries(`cancel ${(await queue.delivery(id)).name}`);
  expect(await deliveries(`${undo} --yes`)).toMatchObject({ code: 0 });
  await queue.until("wrong", "PENDING");
  for (const id of ["earlier", "right", "by-hand"])
    expect((await queue.delivery(id)).state).toBe(DeliveryState.CANCELLED);
});

test("changes nothing if the selection is missing, empty, contradictory or invalid", async () => {
  const queue = await fixture.pull({});
  await queue.publish("a");
  for (const words of [
    `cancel ${queue.name}`,
    `cancel ${queue.name} --filter= --until now`,
    `cancel ${queue.name} --all --until now`,
    `cancel ${queue.name} --filter type==a --pause`,
    `cancel ${(await queue.delivery("a")).name} --dry-run`,
    `recover ${queue.name} --since now-1h --mode all --filter=`,
    `recover ${queue.name} --since now-1h --mode cancel`,
  ])
    expect([words, (await deliveries(`${words} --yes`)).code]).toEqual([words, 2]);
  expect([await recoveriesOf(queue), await stateOf(queue)]).toEqual([[], SubscriptionState.ACTIVE]);
  expect((await queue.delivery("a")).state).toBe(DeliveryState.PENDING);
});

test("stops a running recovery only if told to, and on a terminal offers that and a pause", async () => {
  const queue = await fixture.pull({});
  await queue.publish("a");
  const cancel = ["deliveries", "cancel", queue.name, "--all"];
  await deliveries(`recover ${queue.name} --since now-30d --yes`);
  expect(await runWithEnv(env, [...cancel, "--pause", "--yes"])).toMatchObject({
    code: 1,
    stderr: expect.stringContaining("Add --stop-recovery") as string,
  });
  expect(await stateOf(queue)).toBe(SubscriptionState.ACTIVE);

  const running = startCommand(cancel, { cwd: tmpdir(), env, isOnTerminal: true });
  for (const [question, answer] of [
    ["pause it first?", "y"],
    ["stop it first?", "y"],
    ["Type cancel", "cancel"],
  ] as const) {
    await expect.poll(() => running.written).toContain(question);
    running.press(`${answer}\n`);
  }
  await expect.poll(() => running.written).toContain("stays paused");
  expect(running.written).toContain(`Stopped ${queue.name}/recoveries/`);
  running.type("");
  expect(await running.ended).toMatchObject({ code: 0 });
  expect(await stateOf(queue)).toBe(SubscriptionState.PAUSED);
  expect(await recoveriesOf(queue)).toMatchObject([
    { mode: RecoveryMode.CANCEL },
    { mode: RecoveryMode.FAILED, state: RecoveryState.CANCELLED },
  ]);

  const typo = await deliveries(`cancel ${queue.name} --filter type=typo --stop-recovery --yes`);
  expect(typo.stderr).toMatch(/^Stopped .* is sent\.\n.*outbox are not covered.*\n.*nothing to cancel\.\n$/);
  expect(await recoveriesOf(queue)).toHaveLength(2);
});

test("keeps to a plan that is confirmed on a terminal, or with the command that it prints", async () => {
  const queue = await fixture.pull({});
  await startDeliverRole(fixture.weir);
  await queue.publish("a");
  const cancel = ["deliveries", "cancel", queue.name, "--all", "--pause"];
  const running = startCommand(cancel, { cwd: tmpdir(), env, isOnTerminal: true });
  await expect.poll(() => running.written).toContain("Type cancel");
  await queue.publish("b");
  running.type("cancel\n");
  expect(await running.ended).toMatchObject({ code: 0 });
  await untilIdle(queue);
  expect((await recoveriesOf(queue))[0]!.counts).toMatchObject({ cancelled: 1n });

  const printedBy = async (words: string): Promise<string> =>
    /exactly this plan, run: weir deliveries (.*)/.exec((await deliveries(words)).stderr)![1]!;
  const undo = await printedBy(`recover ${queue.name} --mode undo-cancel --failed-since now-1h`);
  const cancelRest = await printedBy(`cancel ${queue.name} --since now-1h`);
  await queue.publish("c");
  for (const command of [cancelRest, undo]) {
    expect(await deliveries(command)).toMatchObject({ code: 0 });
    await untilIdle(queue);
  }
  expect((await queue.deliveries()).map(({ state }) => state)).toEqual([
    DeliveryState.PENDING,
    DeliveryState.CANCELLED,
    DeliveryState.PENDING,
  ]);
});

test("lists a leased delivery as cancelled", async () => {
  const queue = await fixture.pull({});
  await queue.publish("a");
  await fixture.clients.deliveries.pullDeliveries({ subscription: queue.name });
  await deliveries(`cancel ${queue.name} --filter id=a --yes`);
  await startDeliverRole(fixture.weir);
  await untilIdle(queue);
  expect((await deliveries(`list ${queue.name}`)).stdout).toContain("pending (CANCELLED)");
});

test("pulls into a pipe only with --ack or --no-ack, and into a file without them", async () => {
  const queue = await fixture.pull();
  await queue.publish("a", "b");
  const pull = ["deliveries", "pull", queue.name];
  for (const flags of [[], ["--follow"]])
    expect(await startCommand([...pull, ...flags], { cwd: tmpdir(), env }).ended).toMatchObject({
      code: 2,
      stdout: "",
      stderr: expect.stringContaining("--ack") as string,
    });
  expect(await queue.deliveries()).toMatchObject([{ leased: false }, { leased: false }]);
  const piped = await startCommand([...pull, "--ack", "--limit=1"], { cwd: tmpdir(), env }).ended;
  expect(piped.stdout).toContain('"id":"a"');
  await queue.until("a", "DELIVERED");

  const shell = '"$@" > events.jsonl && cat events.jsonl';
  expect((await startCommand(pull, { cwd: enterNewFolder(), env, shell }).ended).stdout).toContain(
    '"id":"b"',
  );
  expect(await queue.delivery("b")).toMatchObject({ state: DeliveryState.DELIVERED });
});

test("a cancellation that cannot read the event log cancels what is stored, and says that it is incomplete", async () => {
  const queue = await fixture.pull();
  await queue.publish("a");
  await startDeliverRole(fixture.weir);
  const cancel = () => deliveries(`cancel ${queue.name} --all --yes`);
  const incomplete = { code: 1, stderr: expect.stringContaining("is incomplete") as string };
  const rename = (from: string, to: string) =>
    queryOnce(fixture.weir.databaseUrl, `alter table event_log.${from} rename to ${to}`);
  await rename("partition_range", "hidden");
  try {
    expect(await cancel()).toMatchObject(incomplete);
    await untilIdle(queue);
    expect(await queue.delivery("a")).toMatchObject({ state: DeliveryState.CANCELLED });
    // Events may be waiting in the log, although no delivery is left.
    expect(await cancel()).toMatchObject(incomplete);
    await untilIdle(queue);
  } finally {
    await rename("hidden", "partition_range");
  }
  expect(await recoveriesOf(queue)).toMatchObject([{ incomplete: true }, { incomplete: true }]);
  expect(await cancel()).toMatchObject({ code: 0 });
});
