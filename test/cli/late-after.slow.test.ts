import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";

import { type DeliveryFixture, startDeliveryFixture } from "../deliveries/fixture.ts";
import { type Run, runWithEnv } from "./command.ts";

const folder = mkdtempSync(join(tmpdir(), "weir-late-after-"));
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
