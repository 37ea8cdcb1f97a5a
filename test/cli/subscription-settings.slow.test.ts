import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";

import { type DeliveryFixture, startDeliveryFixture } from "../support/deliveries/fixture.ts";
import { type Run, runWithEnv } from "../support/cli/command.ts";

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

test.each([
  {
    on: "--max-attempts 2",
    off: "--max-attempts 0",
    shown: /Max attempts:? +2\n/,
    exported: "max_attempts: 2",
  },
  {
    on: "--failure-events",
    off: "--no-failure-events",
    shown: /Failure events:? +yes\n/,
    exported: "failure_events: true",
  },
])(
  "$on is shown, survives other updates, is removed, and is restored by a file",
  async ({ on, off, shown, exported }) => {
    await weir(`create imports --pull ${on}`);
    expect((await weir("update imports --retry-delays 1s")).stdout).toMatch(shown);
    const file = join(folder, "imports.yaml");
    const { stdout } = await weir("export");
    expect(stdout).toContain(exported);
    writeFileSync(file, stdout);
    expect(await weir(`update imports ${off}`)).toMatchObject({
      code: 0,
      stdout: expect.not.stringMatching(shown),
    });
    await weir("apply --yes", file);
    expect((await weir("get imports")).stdout).toMatch(shown);
    await weir("delete imports --yes");
  },
);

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

test("--expect-every needs no destination, and 0 removes it from a subscription that has one", async () => {
  const sentence = 'An event that matches `source = "/storage"` should come at least every 10m.';
  const { stdout } = await weir("create usage --expect-every 10m --filter", 'source = "/storage"');
  expect(stdout).toContain(sentence);
  expect(stdout).toMatch(/Last match +none yet/);
  expect(stdout).not.toMatch(/Circuit|Lane|Consumers|Retry|Backlog/);
  expect((await weir("list")).stdout).toContain(sentence);
  expect((await weir("update usage --expect-every 0")).stderr).toContain("Pause or delete it instead.");
  expect((await weir("update usage --expect-every 2h")).stdout).toContain("at least every 2h.");

  await weir("create metering --pull --expect-every 1h");
  expect((await weir("update metering --lease 1m")).stdout).toContain(
    "An event should come at least every 1h.",
  );
  expect((await weir("update metering --expect-every 0")).stdout).toMatch(/^Subscription(?!.*Expectation)/s);
});

test("--expect reads as a sentence, and an update keeps what it does not name", async () => {
  const start = "Each event that matches `type=made` should be followed within";
  expect((await weir("create settle --filter type=made --expect type=paid --within 1h")).stdout).toContain(
    `${start} 1h by one that matches \`type=paid\` with the same subject.`,
  );
  expect((await weir("update settle --match subject=data.invoice")).stdout).toContain(
    `${start} 1h by one that matches \`type=paid\` and whose \`data.invoice\` equals the first event's \`subject\`.`,
  );
  await weir("update settle --match cause");
  expect((await weir("update settle --within 2d")).stdout).toContain(
    `${start} 2d by one that matches \`type=paid\` and names it as its cause.`,
  );
});

test.each([
  ["--expect type=paid", "give both --expect FILTER and --within DURATION"],
  ["--expect-every 1h --match cause", "give both --expect FILTER and --within DURATION"],
  ["--pull --expect type=paid --within 1h", "create a separate subscription"],
  ["--expect type=paid --within 1h --delay 1h", "--delay does not apply"],
  ["--expect-every 1h --timeout 5s", "--timeout does not apply"],
  ["--expect-every 0", "Give a destination"],
])("%s is a usage error", async (flags, advice) => {
  expect(await weir(`create refused ${flags}`)).toMatchObject({
    code: 2,
    stderr: expect.stringContaining(advice),
  });
});

test("a file creates, changes and prunes expectations, and their export changes nothing", async () => {
  const file = join(folder, "expectations.yaml");
  const apply = (subscriptions: string, flags = ""): Promise<Run> => {
    writeFileSync(file, `subscriptions: {${subscriptions}}`);
    return weir(`apply --yes${flags}`, file);
  };
  const both = (follow: string): string =>
    `beat: {expect_every: 5m}, follow: {expect: {filter: type=paid, ${follow}}}`;
  await apply(both("within: 1h, match: data.order"));
  expect((await apply(both("within: 2h"))).stdout).toBe("Changed subscriptions/follow\n");
  expect((await apply(both("within: 2h"))).stdout).toContain("Nothing to change.");
  expect((await apply("beat: {pull: {}}")).stderr).toContain("This cannot be changed");

  const { stdout: exported } = await weir("export");
  expect(exported).toMatch(/beat:\n +expect_every: 5m\n/);
  expect(exported).toMatch(/follow:\n +expect:\n +filter: type=paid\n +within: 2h\n +match: subject\n/);
  writeFileSync(file, exported);
  expect((await weir("apply --yes --prune", file)).stdout).toBe("Nothing to change.\n");
  expect((await apply("", " --prune")).stdout).toMatch(
    /Deleted subscriptions\/beat.*Deleted subscriptions\/follow/s,
  );
});
