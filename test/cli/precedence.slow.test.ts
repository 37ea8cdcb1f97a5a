import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Readable } from "node:stream";
import { inspect } from "node:util";
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";

import { ErasureState, type WeirAdminClient } from "../../sdk/admin.ts";
import { RecoveryMode } from "../../sdk/deliveries.ts";
import { createWeirClient, type WeirClient } from "../../sdk/index.ts";
import { createWeirTenantClient } from "../../sdk/tenants.ts";
import { type Run, runWithEnv } from "../support/cli/command.ts";
import { type DeliveryFixture, startDeliveryFixture } from "../support/deliveries/fixture.ts";

// Where the warning about AND and OR appears. lib/core/filter/parse.test.ts says which filters get it.

const MIXED = "id = ann AND type = b OR type = c";
const READ_AS = 'id = "ann" AND (type = "b" OR type = "c")';

let fixture: DeliveryFixture;
let token: string;
let client: WeirClient;
let admin: WeirAdminClient;
beforeAll(async () => {
  fixture = await startDeliveryFixture({ serve: true });
  token = await fixture.weir.token();
  client = createWeirClient({ baseUrl: fixture.weir.baseUrl, token });
  admin = await client.admin();
  await client.ensureSubscription("orders", { filter: "id = none" });
});
afterAll(() => fixture[Symbol.asyncDispose]());

const cli = (args: readonly string[], env = {}): Promise<Run> =>
  runWithEnv({ WEIR_URL: fixture.weir.baseUrl, WEIR_TOKEN: token, ...env }, args);
const countIn = (text: string): number => text.split("OR binds tighter").length - 1;

test("the API warns wherever a filter is saved, or selects what to erase, resend or cancel", async () => {
  const { subscriptions, deliveries } = client;
  const { tenants } = createWeirTenantClient({ baseUrl: fixture.weir.baseUrl, token });
  const subscription = "subscriptions/orders";
  const since = { seconds: 0n };
  const warningsFor = async (filter: string) => {
    const followUp = { expect: { filter, within: { seconds: 60n } } };
    const update = { subscription: { name: subscription, filter } };
    return [
      await subscriptions.createSubscription({
        subscriptionId: "a",
        subscription: followUp,
        validateOnly: true,
      }),
      await subscriptions.validateSubscriptionUpdate(update),
      await subscriptions.updateSubscription(update),
      await subscriptions.getSubscription({ name: subscription }),
      (await deliveries.recoverDeliveries({ subscription, filter, since, mode: RecoveryMode.FAILED }))
        .recovery!,
      (await deliveries.cancelDeliveries({ subscription, filter })).recovery!,
      await tenants.createViewerToken({ types: ["b"], filter }),
      await admin.erasures.startErasure({ filter }),
      await admin.erasures.startErasure({ containing: { text: "some text", filter } }),
      await admin.deadLetters.replayDeadLetters({ filter }),
      await admin.deadLetters.resolveDeadLetters({ filter }),
      await admin.deadLetters.startRedrive({ filter }),
    ].map(({ warnings }) => warnings.filter((each) => each.endsWith(READ_AS)).length);
  };
  expect(await warningsFor(MIXED)).toEqual(Array.from({ length: 12 }, () => 1));
  expect(await warningsFor(READ_AS)).toEqual(Array.from({ length: 12 }, () => 0));
});

test("an erasure's warning is in the response, and is neither stored nor logged", async () => {
  const filter = MIXED.replace("ann", "private-person");
  const { erasure, warnings } = await admin.erasures.startErasure({ filter, dryRun: false });
  expect(warnings).toEqual([expect.stringContaining("private-person")]);
  const read = () => admin.erasures.getErasure({ name: erasure!.name });
  await expect
    .poll(async () => (await read()).erasure!.state, { timeout: 30_000 })
    .toBe(ErasureState.COMPLETED);
  const audit = () => admin.audit.listAuditEntries({}).then((page) => inspect(page, { depth: null }));
  await expect.poll(audit).toContain(erasure!.name);
  const kept = inspect([await read(), await audit(), fixture.weir.log()], {
    depth: null,
    maxArrayLength: null,
    maxStringLength: null,
  });
  expect(kept).not.toContain("private-person");
});

test.each([
  "search",
  "export",
  "stats --json --since now-1h",
  "erase --json",
  "subscriptions create new --pull --dry-run --json --filter",
  "subscriptions create new --within 1h --dry-run --json --expect",
  "subscriptions update orders --json --filter",
  "deliveries recover orders --since now-1h --json --filter",
  "deliveries cancel orders --dry-run --json --filter",
  "dead-letters redrive --dry-run --json --filter",
  "viewers token --type b --json --filter",
])("weir %s warns once on standard error, with the same exit code", async (command) => {
  const [plain, mixed] = [
    await cli([...command.split(" "), READ_AS]),
    await cli([...command.split(" "), MIXED]),
  ];
  expect(mixed.stderr).toContain(`read as: ${READ_AS}\n`);
  expect([countIn(plain.stderr), countIn(mixed.stderr), mixed.code]).toEqual([0, 1, plain.code]);
  expect(plain.code).toBeLessThan(2);
  for (const line of mixed.stdout.split("\n").filter(Boolean)) expect(JSON.parse(line)).toBeTypeOf("object");
});

test("weir erase warns about a filter from standard input", async () => {
  using _ = vi.spyOn(process, "stdin", "get").mockReturnValue(Readable.from([MIXED]) as never);
  expect(await cli(["erase", "-"])).toMatchObject({ code: 0, stderr: expect.stringContaining(READ_AS) });
});

test("a subscription file warns also if nothing changes, and does not print a filter from a variable", async () => {
  const folder = mkdtempSync(join(tmpdir(), "weir-precedence-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const path = join(folder, "subscriptions.yaml");
  writeFileSync(
    path,
    `subscriptions:
  plain: { filter: '${MIXED}', pull: {} }
  hidden: { filter: { env: FILTER }, pull: {} }
  expecting: { expect: { filter: '${MIXED}', within: 1h } }
`,
  );
  for (const _ of ["creates", "changes nothing"]) {
    const FILTER = MIXED.replace("ann", "confidential");
    const { code, stdout, stderr } = await cli(["subscriptions", "apply", path, "--yes"], { FILTER });
    expect([code, countIn(stderr)]).toEqual([0, 3]);
    expect(stderr).toContain(`read as: ${READ_AS}`);
    expect(stdout + stderr).not.toContain("confidential");
  }
});
