/** @module-tag both-logs */
import { beforeAll, expect, test } from "vitest";

import { publish, publishRejected, usePoisoned } from "../support/server/poison.ts";
import { type Run, runInProcess } from "../support/cli/command.ts";

const POISON = '{"specversion":"1.0","id":"p1","source":"/poison","type":"t","tenantId":"x"}';
const soon = { timeout: 30_000, interval: 100 };

const suite = usePoisoned();
let token: string;
let repair: () => Promise<void>;

const weir = (...args: readonly string[]): Promise<Run> =>
  runInProcess([...args, "--url", suite.weir.baseUrl, "--token", token]);
const run = (...args: readonly string[]): Promise<Run> => weir("dead-letters", ...args);
async function json(...args: readonly string[]): Promise<Record<string, unknown>[]> {
  const { stdout } = await run(...args, "--json");
  return stdout
    .split("\n")
    .flatMap((line) => (line === "" ? [] : [JSON.parse(line) as Record<string, unknown>]));
}

beforeAll(async () => {
  token = await suite.weir.token();
  await publish(suite.weir, [
    { value: Buffer.from(POISON), headers: [["content-type", "application/cloudevents+json"]] },
    { key: Buffer.from([0xff]), value: Buffer.from("red\u001b[31m"), headers: [["empty", null]] },
  ]);
  repair = await publishRejected(suite.weir, 3);
  await suite.untilListed(5);
}, 60_000);

test("an event with one invalid attribute is found by name and by source", async () => {
  const where = await weir("where", "/poison", "p1");
  expect(where).toMatchObject({ code: 0, stdout: expect.stringContaining(suite.nameOf(0)) as string });
  expect((await run("list", "--filter", "source = /poison")).stdout).toMatch(
    /^DEAD LETTER +STATE .*\ndeadLetters\/\S+ +unresolved +\S+ +1 +INVALID_ATTRIBUTES +\/poison +p1( +\d{4}-\S+)?\n$/,
  );
  expect(await json("list", "--reason", "unpersistable", "--limit", "2")).toHaveLength(2);
  expect(await weir("status")).toMatchObject({
    code: 1,
    stdout: expect.stringMatching(/^dead letters +problem +5 unresolved/m) as string,
  });
});

test("get shows the record without control characters, and exactly in JSON", async () => {
  const { stdout } = await run("get", suite.nameOf(1));
  expect(stdout).toMatch(/Key +\(base64\) \/w==\n\nempty: \(null\)\n\nred\ufffd\[31m\n$/);
  expect(await json("get", suite.nameOf(0))).toMatchObject([{ record: { value: btoa(POISON) } }]);
  expect((await run("get", suite.nameOf(99))).code).toBe(1);
  expect((await run("get", "p1")).code).toBe(2);
});

test("nothing changes in a dry run, without confirmation, or without a selection", async () => {
  for (const action of ["replay", "resolve"]) {
    expect((await run(action, "--all", "--dry-run")).stdout).toContain(`Would ${action} 5 dead letters.`);
    expect(await run(action, "--all")).toMatchObject({ code: 1, stdout: "" });
    expect((await run(action, "--yes")).code).toBe(2);
    expect((await run(action, "--filter", "", "--yes")).code).toBe(2);
    expect((await run(action, suite.nameOf(0), suite.nameOf(99), "--yes")).code).toBe(1);
  }
  expect((await run("redrive", "--dry-run")).stdout).toMatch(/To replay +5/);
  expect((await run("redrive")).code).toBe(1);
  expect(await json("redrives")).toEqual([]);
  expect(await json("list")).toHaveLength(5);
});

test("replay, redrive and resolve leave nothing that needs attention", async () => {
  await repair();
  expect(await json("replay", "--filter", 'id = "0"', "--yes")).toMatchObject([
    { published: 1, dryRun: false },
  ]);
  expect((await run("redrive", "--reason", "UNPERSISTABLE", "--yes")).stdout).toMatch(/^Started redrives\//);
  await expect.poll(async () => (await run("redrives")).stdout, soon).toMatch(/completed +2 +0/);
  const [{ name }] = (await json("redrives")) as [{ name: string }];
  expect((await run("pause-redrive", name)).code).toBe(1);

  expect(await run("resolve", "--all", "--note", "from a test", "--yes")).toMatchObject({
    code: 0,
    stdout: "Resolved 2 dead letters.\n",
  });
  expect((await run("get", suite.nameOf(0))).stdout).toMatch(/State +dismissed\n[^]*Note +from a test\n/);
  const steps = (await weir("where", "/poison", "p1")).stdout.trim().split("\n");
  expect(steps.map((step) => JSON.parse(step) as unknown)).toMatchObject([
    { accepted: {} },
    { deadLettered: {} },
    { time: expect.any(String) as string, dismissed: { deadLetter: suite.nameOf(0), principal: "alice" } },
  ]);
  expect((await run("list")).stdout).toBe("No unresolved dead letters.\n");
  expect(await json("list", "--all")).toHaveLength(5);
  expect((await weir("status")).stdout).toMatch(/^dead letters +ok +none unresolved$/m);
  expect((await weir("audit")).code).toBe(0);
}, 60_000);

test("an empty list points to failed deliveries, if there are any and the token may read them", async () => {
  const empty = { code: 0, stdout: "No unresolved dead letters.\n", stderr: "" };
  expect(await run("list")).toMatchObject(empty);
  await weir("subscriptions", "create", "mail", "--pull", "--filter", "type = invoiced");
  await weir("publish", "--source", "/billing", "--type", "invoiced", "--wait");
  const subscription = "subscriptions/mail";
  const { deliveries } = await suite.clients.deliveries.pullDeliveries({ subscription });
  await suite.clients.deliveries.rejectDeliveries({ subscription, ackIds: [deliveries[0]!.ackId] });

  const [, command = ""] = /run: weir (.*)/.exec((await run("list")).stderr) ?? [];
  expect((await weir(...command.split(" "))).stdout).toContain("mail/deliveries/");
  expect(await run("list", "--json")).toMatchObject({ stdout: "", stderr: "" });
  const narrow = await suite.weir.token({ scope: "admin.read" });
  expect(await runInProcess(["dead-letters", "--url", suite.weir.baseUrl, "--token", narrow])).toMatchObject(
    empty,
  );
});

test("publish --wait names the dead letter that its event became, and exits with 1", async () => {
  await publishRejected(suite.weir, 1);
  let published!: Run;
  // The wait of one attempt can end before the worker has read the event.
  await expect
    .poll(
      async () => {
        published = await weir("publish", "--source", "/rejected", "--type", "t", "--wait");
        return published.stderr;
      },
      { timeout: 100_000 },
    )
    .toContain("became the dead letter");
  expect(published.code).toBe(1);
  const [name] = /deadLetters\/\S+\d/.exec(published.stderr)!;
  expect(await json("get", name)).toMatchObject([
    { event: published.stdout.trim(), reason: "UNPERSISTABLE" },
  ]);
}, 120_000);
