import { tmpdir } from "node:os";
import { afterAll, beforeAll, expect, test, vi } from "vitest";

import { createWeirClient, type WeirClient } from "../../sdk/index.ts";
import { startReceiver } from "../support/deliveries/receiver.ts";
import { startWeir, type Weir } from "../support/weir.ts";
import { runInProcess, startCommand } from "../support/cli/command.ts";

const TYPE = "com.acme.order.placed";
const PATIENT = { timeout: 60_000, interval: 200 };

let weir: Weir;
let token: string;
let operator: WeirClient;
beforeAll(async () => {
  weir = await startWeir({
    serve: true,
    env: { WEIR_PUBLIC_URL: "https://events.example.com/", WEIR_WORKER_ROLES: "persist" },
  });
  token = await weir.token();
  operator = createWeirClient({ baseUrl: weir.baseUrl, token });
  await operator.eventTypes.updateEventType({ eventType: { name: `eventTypes/${TYPE}`, public: true } });
});
afterAll(() => weir[Symbol.asyncDispose]());

const run = (line: string, bearer = token) =>
  runInProcess([...line.split(" "), "--url", weir.baseUrl, "--token", bearer]);
const outputOf = async (line: string, bearer?: string): Promise<string> => (await run(line, bearer)).stdout;

test("weir tenants revoke-all deletes every token of one tenant", async () => {
  const secret = (await outputOf("tenants token leaky")).trim();
  await outputOf("tenants portal leaky");
  expect(await run(`tenants revoke-all ${secret}`)).toMatchObject({ code: 2 });
  expect(await outputOf("tenants revoke-all leaky")).toContain("Deleted 2 tokens of tenants/leaky.");
  expect(await run("tenants whoami", secret)).toMatchObject({ code: 3 });
  await outputOf("tenants delete leaky --yes");
});

test("weir tenants creates, lists and revokes tokens", async () => {
  expect(await outputOf("tenants portal acme")).toMatch(
    /^https:\/\/events\.example\.com\/portal\/#token=weir_tt_\w+\n$/,
  );
  const secret = (await outputOf("tenants token acme --ttl 30d --read-only --description reports")).trim();
  const name = /^Token +(\S+)\nAccess +read-only$/m.exec(await outputOf("tenants whoami", secret))![1]!;
  expect(await outputOf("tenants tokens acme")).toMatch(
    new RegExp(`${name} +read-only .* reports\n.* read and write `),
  );

  const mistake = await run(`tenants revoke ${secret}`);
  expect([mistake.code, mistake.stderr.includes(secret)]).toEqual([2, false]);
  expect(await run(`tenants revoke ${name}`)).toMatchObject({ code: 0 });
  expect(await run(`tenants revoke ${name}`)).toMatchObject({ code: 1 });
  expect(await run("tenants whoami", secret)).toMatchObject({
    code: 3,
    stderr: expect.stringContaining("unknown") as string,
  });
});

test("weir tenants sets limits, and deletes a tenant only when it is told to", async () => {
  await run("tenants update big --display-name Big --set-limit tails=0 --set-limit tests_per_minute=99");
  const locked = await run("tenants update big --set-limit requests_per_second=0");
  expect(locked.stderr).toContain("locks the tenant out");
  const unlocked = await run(
    "tenants update big --set-limit tails=default --set-limit requests_per_second=default",
  );
  expect(unlocked.stderr).toBe("");
  expect(await outputOf("tenants get big")).toMatch(
    /Name +Big[^]*tails +10\n[^]*tests_per_minute +99 +set for this tenant/,
  );
  for (const flags of ["", " --set-limit tail=1", " --set-limit tails=many"])
    expect(await run(`tenants update big${flags}`)).toMatchObject({ code: 2 });

  expect(await outputOf("tenants delete big --dry-run")).toContain("Would delete tenants/big");
  expect(JSON.parse(await outputOf("tenants list big --json"))).toMatchObject({ displayName: "Big" });
  await run("tenants delete big --yes");
  expect(await outputOf("tenants list big")).toBe("No tenants found.\n");
});

test("a tenant searches, exports, tails, pulls and listens with its token, and cannot publish", async () => {
  const { secret } = await operator.tenants.createTenantToken({ parent: "tenants/globex" });
  await using receiver = await startReceiver();
  const start = (...args: string[]) =>
    startCommand(args, { cwd: tmpdir(), env: { WEIR_URL: weir.baseUrl, WEIR_TOKEN: secret } });
  await run("subscriptions create queue --pull", secret);
  const [tail, listen] = [start("tail", "--last", "10"), start("listen", "--forward-to", receiver.url)];
  const { subscriptions } = createWeirClient({ baseUrl: weir.baseUrl, token: secret });
  const count = async (): Promise<number> => (await subscriptions.listSubscriptions({})).subscriptions.length;
  await vi.waitFor(async () => expect(await count()).toBe(2), PATIENT);

  for (const [id, tenant] of [
    ["theirs", "initech"],
    ["mine", "globex"],
  ] as const)
    await operator.publish({
      id,
      source: "/shop",
      subject: id,
      type: TYPE,
      extensions: { tenant },
      data: {},
    });

  await vi.waitFor(
    () => expect([tail.written, receiver.eventIds()]).toEqual([expect.stringContaining("mine"), ["mine"]]),
    PATIENT,
  );
  for (const line of ["search", "export", "get /shop mine", "deliveries pull queue --ack"]) {
    const { code, stdout } = await run(line, secret);
    expect([line, code, stdout.includes("mine"), stdout.includes("theirs")]).toEqual([line, 0, true, false]);
  }
  expect(await outputOf("where /shop mine", secret)).toContain("stored");
  expect((await run(`publish --source /shop --type ${TYPE}`, secret)).stderr).toContain(
    "not available with a tenant token",
  );
  listen.kill("SIGINT");
  expect(await listen.ended).toMatchObject({ code: 0 });
  expect(await count()).toBe(1);
});

test("weir deliveries pull waits at a tenant's limit, and acknowledges all that it prints", async () => {
  const { secret } = await operator.tenants.createTenantToken({ parent: "tenants/limited" });
  await run("tenants update limited --set-limit requests_per_second=1");
  await run("subscriptions create queue --pull --tenant limited");
  // Seven pulls and seven acknowledgements, of which ten calls are allowed at once.
  const event = { source: "/shop", type: TYPE, extensions: { tenant: "limited" }, data: {} };
  await Promise.all(Array.from({ length: 70 }, () => operator.publish(event)));
  const backlog = (): Promise<string> => outputOf("subscriptions get queue --tenant limited");
  await vi.waitFor(async () => expect(await backlog()).toMatch(/^Backlog +70\b/m), PATIENT);

  const { code, stdout } = await run("deliveries pull queue --ack --limit 70", secret);
  expect([code, stdout.trimEnd().split("\n").length]).toEqual([0, 70]);
  expect(await backlog()).toMatch(/^Backlog +0\b/m);
});
