import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { inspect } from "node:util";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";

import { type WeirAdminClient } from "../../sdk/admin.ts";
import { RecoveryMode } from "../../sdk/deliveries.ts";
import { createWeirClient, type WeirClient } from "../../sdk/index.ts";
import { createWeirTenantClient } from "../../sdk/tenants.ts";
import { type Run, runWithEnv } from "../support/cli/command.ts";
import { type DeliveryFixture, startDeliveryFixture } from "../support/deliveries/fixture.ts";
import { rejectionOf } from "../support/server/clients.ts";
import { sql } from "../support/server/poison.ts";

// Where a filter that mixes AND and OR is rejected, and where it stays. lib/core/filter/parse.test.ts has the rule.

const MIXED = "id = ann AND type = b OR type = c";
const READ_AS = 'id = "ann" AND (type = "b" OR type = "c")';
const READINGS = `either \`(id = "ann" AND type = "b") OR type = "c"\` or \`${READ_AS}\``;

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

function fileWith(text: string): string {
  const folder = mkdtempSync(join(tmpdir(), "weir-precedence-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  writeFileSync(join(folder, "subscriptions.yaml"), text);
  return join(folder, "subscriptions.yaml");
}

test("every method that takes a filter rejects it with both readings, and accepts a reading", async () => {
  const { subscriptions, deliveries, search } = client;
  const { tenants } = createWeirTenantClient({ baseUrl: fixture.weir.baseUrl, token });
  const subscription = "subscriptions/orders";
  const since = { seconds: 0n };
  const calls: ((filter: string) => Promise<unknown>)[] = [
    (filter) => search.searchEvents({ filter }),
    (filter) => Array.fromAsync(search.exportEvents({ filter })),
    (filter) => client.ensureSubscription("ensured", { filter }),
    (filter) =>
      subscriptions.createSubscription({
        subscriptionId: "a",
        subscription: { expect: { filter, within: { seconds: 60n } } },
        validateOnly: true,
      }),
    (filter) => subscriptions.updateSubscription({ subscription: { name: subscription, filter } }),
    (filter) => deliveries.recoverDeliveries({ subscription, filter, since, mode: RecoveryMode.FAILED }),
    (filter) => deliveries.cancelDeliveries({ subscription, filter }),
    (filter) => tenants.createViewerToken({ types: ["b"], filter }),
    (filter) => admin.erasures.startErasure({ filter }),
    (filter) => admin.erasures.startErasure({ containing: { text: "some text", filter } }),
    (filter) => admin.deadLetters.replayDeadLetters({ filter }),
    (filter) => admin.deadLetters.resolveDeadLetters({ filter }),
    (filter) => admin.deadLetters.startRedrive({ filter }),
  ];
  for (const call of calls) {
    await expect(call(MIXED)).rejects.toThrow(READINGS);
    await call(READ_AS);
  }
});

test("the readings of an erasure's filter are neither stored nor logged", async () => {
  const filter = MIXED.replace("ann", "private-person");
  const audit = async () => (await admin.audit.listAuditEntries({})).auditEntries;
  const before = (await audit())[0];
  const { message } = await rejectionOf(admin.erasures.startErasure({ filter, dryRun: false }));
  expect(message).toContain("private-person");
  await expect.poll(async () => (await audit())[0]).not.toEqual(before);
  const options = { depth: null, maxArrayLength: null, maxStringLength: null };
  expect(inspect([await audit(), fixture.weir.log()], options)).not.toContain("private-person");
});

test.each(["search", "tail", "stats --since now-1h", "erase", "subscriptions create new --pull --filter"])(
  "weir %s prints both readings",
  async (command) => {
    const { code, stderr } = await cli([...command.split(" "), MIXED]);
    expect([code, stderr]).toEqual([2, expect.stringContaining(READINGS)]);
  },
);

test("weir stats adds its conditions to a filter with OR", async () => {
  const filter = "(type = b OR type = c) data.x = 1";
  for (const each of ["type = b OR type = c", filter])
    expect(await cli(["stats", each, "--since", "now-1h", "--json"])).toMatchObject({ code: 0 });
});

test("a stored filter keeps its text and meaning while it is unchanged", async () => {
  const pull = await fixture.pull();
  const id = pull.name.split("/")[1]!;
  const stored = `source = "${pull.source}" AND id = a OR id = b`;
  const path = fileWith(`subscriptions:
  ${id}: { filter: '${stored}', description: edited, pull: {} }
  expecting: { description: edited, expect: { filter: '${MIXED}', within: 1h } }
`);
  await cli(["subscriptions", "create", "expecting", "--expect", "id = none", "--within", "1h"]);
  await sql(fixture.weir, `update delivery.subscription set filter = '${stored}' where id = '${id}'`);
  await sql(
    fixture.weir,
    `update delivery.subscription set destination = destination || '{"filter": "${MIXED}"}' where id = 'expecting'`,
  );
  for (const _ of ["updates", "changes nothing"])
    expect(await cli(["subscriptions", "apply", path, "--yes"])).toMatchObject({ code: 0 });
  const ensured = await client.ensureSubscription(
    id,
    { filter: stored, description: "again" },
    { update: true },
  );
  expect(ensured).toMatchObject({ filter: stored, description: "again" });
  await (await fixture.pull()).publish("b");
  await pull.publish("a", "b", "c");
  expect(await pull.deliveries()).toHaveLength(2);
});

test("an update that only leaves out a saved filter's parentheses changes nothing, and any other is refused", async () => {
  const saved = "type = a AND (type = b OR type = c)";
  const ensure = (filter: string) => client.ensureSubscription("replicas", { filter }, { update: true });
  await ensure(saved);
  expect(await ensure("type = a AND type = b OR type = c")).toMatchObject({ filter: saved });
  await expect(ensure("type = a AND type = b OR type = d")).rejects.toThrow("without parentheses");
  await ensure("(type = a AND type = b) OR type = c");
  await expect(ensure("type = a AND type = b OR type = c")).rejects.toThrow("without parentheses");
});

test("a subscription file does not print the readings of a filter from a variable", async () => {
  const path = fileWith("subscriptions:\n  hidden: { filter: { env: FILTER }, pull: {} }\n");
  const FILTER = MIXED.replace("ann", "confidential");
  const { code, stdout, stderr } = await cli(["subscriptions", "apply", path, "--yes"], { FILTER });
  expect([code, stderr]).toEqual([2, expect.stringContaining("mixes AND and OR")]);
  expect(stdout + stderr).not.toContain("confidential");
});
