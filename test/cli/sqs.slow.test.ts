import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";

import { type Run, runWithEnv } from "../support/cli/command.ts";
import { type DeliveryFixture, startDeliveryFixture } from "../support/deliveries/fixture.ts";
import { startStandIn } from "../support/deliveries/sqs-stand-in.ts";
import { queryOnce } from "../support/postgres/query.ts";

const SECRET = "hunter2/of+the/queue";
const KEYS = "--sqs-region eu-west-1 --sqs-access-key-id AKIA1 --sqs-secret-env SECRET";

let fixture: DeliveryFixture;
let env: Record<string, string>;
beforeAll(async () => {
  fixture = await startDeliveryFixture({ workers: false });
  env = { WEIR_URL: fixture.weir.baseUrl, WEIR_TOKEN: await fixture.weir.token(), SECRET };
}, 60_000);
afterAll(() => fixture[Symbol.asyncDispose]());

/** Runs `weir subscriptions`. The first argument is split at spaces. */
async function subscriptions(words: string, ...args: readonly string[]): Promise<Run> {
  const run = await runWithEnv(env, ["subscriptions", ...words.split(" "), ...args]);
  expect(run.stdout + run.stderr).not.toContain("hunter2");
  return run;
}

test("creates, tests, changes and moves a queue's subscription, and the audit log names the queue", async () => {
  await using first = await startStandIn();
  await using second = await startStandIn();
  const created = await subscriptions(`create orders --sqs ${first.url}.fifo ${KEYS} --timeout 5s`);
  expect(created.stdout).toMatch(/SQS queue +http\S+hook.fifo\nRegion +eu-west-1\nAccess key +AKIA1\n/);
  expect(created.stdout).toMatch(/^Ordered +yes$/m);
  expect((await subscriptions("update orders --max-per-second 7")).stdout).toContain(
    "timeout 5s, 50 in flight, 7 per second",
  );
  expect((await subscriptions("test orders")).stdout).toContain("succeeded");
  expect((await subscriptions("list")).stdout).toContain(`${first.url}.fifo`);
  expect((await subscriptions("update orders --handshake")).stderr).toContain(
    "--handshake does not apply to an SQS subscription.",
  );

  expect((await subscriptions(`update orders --sqs ${second.url}`)).stderr).toMatch(
    /^Deliveries wait.*: secret_access_key\n$/,
  );
  await subscriptions("update orders --sqs-secret-env SECRET");
  expect((await subscriptions("test orders")).stdout).toContain("succeeded");
  expect([first.requests.length, second.requests.length]).toEqual([1, 1]);

  const audit = JSON.stringify(await queryOnce(fixture.weir.databaseUrl, "select * from admin.audit_entry"));
  expect(audit).toContain(second.url);
  expect(audit).not.toContain("hunter2");
});

test("a subscription file has a queue, whose secret comes from a variable", async () => {
  await using queue = await startStandIn();
  const folder = mkdtempSync(join(tmpdir(), "weir-sqs-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const file = join(folder, "subscriptions.yaml");
  const write = (secret: string) =>
    writeFileSync(
      file,
      `subscriptions:\n  filed:\n    sqs: {queue_url: "${queue.url}", region: eu-west-1, access_key_id: AKIA1, secret_access_key: ${secret}}\n`,
    );

  write(SECRET);
  expect((await subscriptions("apply --yes", file)).stderr).toContain("This is a secret");
  write("{env: SECRET}");
  await subscriptions("apply --yes", file);
  expect((await subscriptions("test filed")).stdout).toContain("succeeded");
  expect((await subscriptions("export")).stdout).toMatch(
    /filed:\n +sqs:\n +queue_url: http\S+\n +region: eu-west-1\n +access_key_id: AKIA1\n +secret_access_key:\s+\{? ?env: /,
  );
});

test("a new subscription to a FIFO queue is ordered, and an existing one stays as it is", async () => {
  await using queue = await startStandIn();
  const folder = mkdtempSync(join(tmpdir(), "weir-sqs-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const file = join(folder, "subscriptions.yaml");
  writeFileSync(
    file,
    `subscriptions:\n  fifo:\n    sqs: {queue_url: "${queue.url}.fifo", region: eu-west-1, access_key_id: AKIA1, secret_access_key: {env: SECRET}}\n`,
  );
  const apply = () => subscriptions("apply --yes", file);
  expect((await apply()).stderr).toContain("+ ordered: true");
  expect((await apply()).stdout).toMatch(/^Nothing to change/);

  const unorder = "update delivery.subscription set ordered = false where id = 'fifo'";
  await queryOnce(fixture.weir.databaseUrl, unorder);
  expect((await apply()).stdout).toMatch(/^Nothing to change/);
  expect((await subscriptions(`update fifo --sqs ${queue.url}2.fifo`)).stdout).toContain(
    "the FIFO queue can get events out of order",
  );

  expect((await subscriptions(`create standard --sqs ${queue.url} ${KEYS}`)).stdout).not.toContain("Ordered");
  expect(await subscriptions(`update standard --sqs ${queue.url}.fifo`)).toMatchObject({
    code: 2,
    stderr: expect.stringContaining("Create a new subscription") as string,
  });
});
