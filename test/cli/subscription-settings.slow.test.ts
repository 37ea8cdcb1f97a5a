import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";

import { type DeliveryFixture, startDeliveryFixture } from "../deliveries/fixture.ts";
import { type Run, runWithEnv } from "./command.ts";

const folder = mkdtempSync(join(tmpdir(), "weir-settings-"));
let fixture: DeliveryFixture;
beforeAll(async () => {
  fixture = await startDeliveryFixture({ workers: false });
}, 60_000);
afterAll(async () => {
  rmSync(folder, { recursive: true });
  await fixture[Symbol.asyncDispose]();
});

async function weir(words: string, ...more: readonly string[]): Promise<Run> {
  const env = { WEIR_URL: fixture.weir.baseUrl, WEIR_TOKEN: await fixture.weir.token() };
  return runWithEnv(env, ["subscriptions", ...words.split(" "), ...more]);
}

async function storedSeconds(name: string): Promise<bigint | undefined> {
  return (await fixture.clients.subscriptions.getSubscription({ name })).subscription!.lateAfter?.seconds;
}

test("--late-after takes one minute to 30 days, survives other updates, and is removed by 0", async () => {
  expect((await weir("create job --pull --late-after 1m")).stdout).toMatch(/Late after:? +1m\n/);
  for (const value of ["59s", "31d"])
    expect((await weir("update job --late-after", value)).stderr).toMatch(
      /late.after.*from 1 minute to 30 days/,
    );
  await weir("update job --late-after 30d");
  expect(await weir("update job --description Monthly")).toMatchObject({ code: 0 });
  expect(await storedSeconds("subscriptions/job")).toBe(30n * 86_400n);
  await weir("update job --late-after 0");
  expect(await storedSeconds("subscriptions/job")).toBeUndefined();
});

test("a file sets a tenant's late_after, an export has it, and a file without it restores the default", async () => {
  const apply = (setting: string): Promise<Run> => {
    const file = join(folder, "subscriptions.yaml");
    writeFileSync(file, `tenants: {acme: {subscriptions: {job: {pull: {}, ${setting}}}}}`);
    return weir("apply --yes", file);
  };
  await apply("late_after: 2h");
  expect((await weir("export --tenant acme")).stdout).toContain("late_after: 2h");
  expect((await apply("")).stderr).toContain('- late_after: "2h"');
  expect(await storedSeconds("tenants/acme/subscriptions/job")).toBeUndefined();
  expect((await apply("late_after: 0")).stdout).toContain("Nothing to change.");
});

test("limits and groups are set, shown, kept by other updates, and removed", async () => {
  const shown = /Fair by +ext\.tenant\nLimits +1,000 per second, 20 in flight, 5 in flight per group\n/;
  const flags = "--max-per-second 1000 --max-in-flight 20 --max-in-flight-per-group 5 --fair-by ext.tenant";
  expect((await weir(`create mails --pull ${flags}`)).stdout).toMatch(shown);
  expect((await weir("update mails --lease 1m")).stdout).toMatch(shown);
  const removed = await weir(
    "update mails --max-per-second 0 --max-in-flight 0 --max-in-flight-per-group 0 --fair-by",
    "",
  );
  expect(removed.code).toBe(0);
  expect(removed.stdout).not.toMatch(/Fair by|Limits/);
});

test("a file sets limits and groups, an export has them, and a file without them removes them", async () => {
  const apply = (settings: string): Promise<Run> => {
    const file = join(folder, "subscriptions.yaml");
    writeFileSync(file, `subscriptions: {filed: {pull: {${settings}}}}`);
    return weir("apply --yes", file);
  };
  await apply("max_per_second: 7");
  await apply("max_per_second: 7, fair_by: source");
  expect((await weir("export")).stdout).toMatch(/max_per_second: 7\n +fair_by: source\n/);
  await apply("");
  expect((await weir("export")).stdout).not.toMatch(/max_per_second|fair_by/);
});

test.each([
  ["--fair-by data.customer", "Publish the value as an extension"],
  ["--fair-by tenant", "Use an extension, such as ext.tenant"],
  ["--fair-by subjcet", "Did you mean subject?"],
  ["--fair-by ext.subject", "Did you mean subject?"],
  ["--fair-by ext.tenantId", "only lower-case letters"],
  ["--fair-by source --coalesce", "cannot be combined with coalescing"],
  ["--max-in-flight-per-group 1", "needs a field to group by"],
  ["--tenant acme --fair-by source", "cannot have limits or groups"],
  ["--tenant acme --max-in-flight 1", "cannot have limits or groups"],
  ["--tenant acme --max-per-second 1", "cannot have limits or groups"],
])("%s is refused with advice", async (flags, advice) => {
  expect((await weir(`create refused --pull ${flags}`)).stderr).toContain(advice);
});
