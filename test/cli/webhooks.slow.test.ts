import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { inspect } from "node:util";
import { Webhook } from "standardwebhooks";
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from "vitest";

import { freePort } from "../../dev/process/ports.ts";
import { createWeirClient } from "../../sdk/index.ts";
import { type DeliveryFixture, startDeliveryFixture } from "../support/deliveries/fixture.ts";
import { startReceiver } from "../support/deliveries/receiver.ts";
import { erase } from "../support/erasures/fixture.ts";
import { sql } from "../support/server/poison.ts";
import { type Run, runWithEnv, startCommand } from "../support/cli/command.ts";

const ROOT = join(import.meta.dirname, "../..");
const HOSTILE = "\u001b[2J\u009b\u202e";

let fixture: DeliveryFixture;
let env: Record<string, string>;
beforeAll(async () => {
  fixture = await startDeliveryFixture({ serve: true });
  env = { WEIR_URL: fixture.weir.baseUrl, WEIR_TOKEN: await fixture.weir.token() };
}, 60_000);
afterAll(() => fixture[Symbol.asyncDispose]());

/** Runs a command. The first argument is split at spaces. */
function weir(words: string, ...args: readonly string[]): Promise<Run> {
  return runWithEnv(env, [...words.split(" "), ...args]);
}

async function json<T = unknown>(words: string, ...args: readonly string[]): Promise<T> {
  const { code, stdout, stderr } = await weir(words, ...args, "--json");
  if (code !== 0) throw new Error(`weir ${words} exited with ${code}: ${stderr}`);
  return JSON.parse(stdout) as T;
}

describe("weir subscriptions", () => {
  test("creates, changes, pauses and deletes a webhook, and never shows a header value", async () => {
    await using receiver = await startReceiver();
    vi.stubEnv("HOOK_AUTH", "Bearer s3cret");
    const created = await weir(
      `subscriptions create shop --webhook ${receiver.url} --header-env Authorization=HOOK_AUTH --header X-Old:1 --retry-delays 1s,5m,5m`,
      "--filter",
      "-tags:noise source = /none",
    );
    expect(created.stdout).toMatch(/^Retry delays +1s, 5m × 2$.*^Secret +whsec_/ms);
    expect(created.stdout).not.toContain("s3cret");
    expect(await weir("subscriptions create shop --pull")).toMatchObject({ code: 1 });

    expect(
      await json("subscriptions update shop --header X-New:2 --remove-header x-old --timeout 20s"),
    ).toMatchObject({
      filter: "-tags:noise source = /none",
      retry: { delays: ["1s", "300s", "300s"] },
      webhook: { url: receiver.url, timeout: "20s" },
    });
    expect((await weir("subscriptions rotate-secret shop")).stderr).toMatch(/^The old key expires at \d{4}-/);
    const { secret } = await json<{ secret: string }>("subscriptions rotate-secret shop --overlap 0");
    expect(await json("subscriptions test shop")).toMatchObject({ httpStatus: 200 });
    const { headers, body } = receiver.requests[0]!;
    expect([headers.authorization, headers["x-new"], headers["x-old"]]).toEqual([
      "Bearer s3cret",
      "2",
      undefined,
    ]);
    expect(new Webhook(secret).verify(body, headers as Record<string, string>)).toMatchObject({
      type: "weir.subscription.test",
    });

    expect(await json("subscriptions pause shop")).toMatchObject({ state: "SUBSCRIPTION_STATE_PAUSED" });
    expect((await weir("subscriptions")).stdout).toMatch(
      /^shop +paused +0 +0 +http:\/\/127\.0\.0\.1:\d+ +-tags/m,
    );
    expect(await json("subscriptions resume shop")).toMatchObject({ state: "SUBSCRIPTION_STATE_ACTIVE" });

    expect(await weir("subscriptions delete shop")).toMatchObject({
      code: 1,
      stderr: expect.stringContaining("--yes") as string,
    });
    expect(await weir("subscriptions delete shop --yes")).toMatchObject({ code: 0 });
    expect(await weir("subscriptions get shop")).toMatchObject({ code: 1 });
  });

  test("updates a subscription whose stored filter would be rejected as a new one", async () => {
    const { name } = await fixture.pull({}, { filter: "source = /stored" });
    const filter = "source = /stored data.mode = None";
    await sql(
      fixture.weir,
      `update delivery.subscription set filter = '${filter}' where filter = 'source = /stored'`,
    );
    expect(await json(`subscriptions update ${name} --lease 1m`)).toMatchObject({ filter });
    expect(await weir(`subscriptions update ${name} --filter data.plan=None`)).toMatchObject({ code: 2 });
  });

  test("checks a pull subscription without creating it, and names an invalid field", async () => {
    expect(await json("subscriptions create queue --pull --lease 1m --coalesce --dry-run")).toMatchObject({
      subscription: { pull: { lease: "60s", coalesce: true } },
    });
    expect(await weir("subscriptions get queue")).toMatchObject({ code: 1 });
    expect(await weir("subscriptions create queue --pull --filter typ=1")).toMatchObject({
      code: 2,
      stderr: expect.stringContaining("subscription.filter") as string,
    });
  });
});

describe("weir deliveries", () => {
  test("shows a failure without the endpoint's control characters, and retries it", async () => {
    await using receiver = await startReceiver(
      (_, response) => void response.writeHead(400).end(`bad${HOSTILE}`),
    );
    const subscription = await fixture.webhook({ url: receiver.url });
    await subscription.publish("a");
    const { name } = await subscription.until("a", "FAILED");
    expect((await weir(`deliveries list ${subscription.name} --state failed`)).stdout).toContain(
      `${name}  failed (REJECTED)`,
    );
    expect((await weir(`deliveries list ${subscription.name} --state pending`)).stdout).toBe(
      "No deliveries match.\n",
    );
    expect((await weir(`deliveries get ${name}`)).stdout).toMatch(
      /rejected +400 +\d+m?s +bad\ufffd\[2J\ufffd\ufffd\n$/,
    );
    expect((await weir(`deliveries get ${name} --json`)).stdout).toContain(
      String.raw`"bad\u001b[2J\u009b\u202e"`,
    );
    expect(await weir(`subscriptions test ${subscription.name}`)).toMatchObject({ code: 1 });
    const status = await weir("status");
    expect(status.code).toBe(1);
    const row = new RegExp(`${subscription.name} +problem +Since \\S+: Subscription \\S+: failing`);
    expect(status.stdout).toMatch(row);
    expect(status.stdout).not.toMatch(/problem +\d+ active/);
    expect(status.stdout).toMatch(/Last error: The endpoint returned 400\. .*failed: 1\. To see/);
    const retry = /To retry [^:]*: weir (.*)/.exec(status.stdout)?.[1];
    expect((await weir(`${retry}`)).stdout).toMatch(/^To retry +1$/m);
    const { webhookId, eventType } = await subscription.delivery("a");
    expect((await weir(`deliveries list --webhook-id ${webhookId} --created-since now-1h`)).stdout).toMatch(
      new RegExp(`${name} .* 400 +${eventType} `),
    );
    for (const period of ["--created-since now", "--created-until now-1h"]) {
      expect((await weir(`deliveries list ${subscription.name} ${period}`)).stdout).toBe(
        "No deliveries match.\n",
      );
      expect((await weir(`deliveries summary ${subscription.name} ${period} --json`)).stdout).toBe("");
    }
    const id = subscription.source.slice(1);
    expect((await weir(`subscriptions list --failing --query ${id}`)).stdout).toMatch(
      / active, failing +0 +1 /,
    );
    expect((await weir(`subscriptions list --state paused --query ${id}`)).stdout).toBe(
      "No subscription matches.\n",
    );
    expect((await weir(`deliveries recover ${id} --failed-since now-1h`)).stdout).toMatch(/^To retry +1$/m);
    const [, advice] = (await weir(`subscriptions resume ${id}`)).stderr.split("To send them, run: weir ");
    expect((await weir(advice!.trim())).stdout).toMatch(/^To retry +1$/m);
    expect(await weir(`deliveries recover ${id}`)).toMatchObject({ code: 2 });

    receiver.respond = () => 200;
    expect(await weir(`deliveries retry ${name}`)).toMatchObject({ code: 0 });
    await subscription.until("a", "DELIVERED");
    expect(await weir(`deliveries cancel ${name}`)).toMatchObject({ code: 1 });
  });

  test("pulls events with a token for that subscription alone, waits for its rate, and acknowledges those that it printed", async () => {
    const queue = await fixture.pull({ maxPerSecond: 2 }, { ordered: true });
    const id = queue.source.slice(1);
    await queue.publish(
      { id: "a", data: '{"n":12345678901234567890}', datacontenttype: "application/json" },
      "b",
      "c",
    );
    const token = await fixture.weir.token({ scope: `deliveries.pull:${id}` });
    const { stdout } = await weir(`deliveries pull ${id} --ack --limit 2 --token ${token}`);
    expect(stdout).toMatch(/^.*"id":"a".*12345678901234567890.*\n.*"id":"b".*\n$/);
    expect((await weir(`deliveries pull ${id} --no-ack`)).stdout).toContain('"id":"c"');
    expect((await queue.deliveries()).map(({ leased, endTime }) => [leased, endTime !== undefined])).toEqual([
      [false, true],
      [false, true],
      [true, false],
    ]);
    expect(await weir(`deliveries pull ${id} --ack`)).toMatchObject({
      code: 0,
      stdout: "",
      stderr: expect.stringContaining("--follow") as string,
    });

    const following = startCommand(["deliveries", "pull", id, "--follow", "--ack"], { cwd: ROOT, env });
    await queue.publish({ id: "d", subject: "another key" });
    await queue.until("d", "DELIVERED");
    following.kill("SIGINT");
    expect(await following.ended).toMatchObject({
      code: 0,
      stdout: expect.stringContaining('"id":"d"') as string,
    });
  });

  test("uses no attempt for an event that it could not print", async () => {
    const queue = await fixture.pull();
    await queue.publish("a");
    for (const flags of [["--follow"], []]) {
      const pulling = startCommand(["deliveries", "pull", queue.name, "--ack", ...flags], { cwd: ROOT, env });
      pulling.closeOutput();
      await pulling.ended;
      expect(await queue.delivery("a")).toMatchObject({ leased: false, attempts: [] });
    }
  });

  test("says why a retried delivery waits", async () => {
    await using receiver = await startReceiver(() => 400);
    const subscription = await fixture.webhook({ url: receiver.url });
    await subscription.publish("a");
    const { name } = await subscription.until("a", "FAILED");
    await weir(`subscriptions pause ${subscription.name}`);
    expect((await weir(`deliveries retry ${name}`)).stdout).toContain("The subscription is paused");
    await weir(`subscriptions delete ${subscription.name} --yes`);
  });

  test("plans a recovery unless --yes is given, and cancels a delivery", async () => {
    const subscription = await fixture.pull({}, { filter: "source = /none" });
    await subscription.publish("a");
    await weir(`subscriptions update ${subscription.name} --filter source=${subscription.source}`);
    const recover = `deliveries recover ${subscription.name} --mode missing --since now-30d`;
    expect(await weir(recover)).toMatchObject({
      stdout: expect.stringMatching(/^To create +1$/m) as string,
      stderr: expect.stringContaining("Add --yes") as string,
    });
    expect((await weir(`deliveries recoveries ${subscription.name}`)).stdout).toBe("No recoveries.\n");

    const { recovery } = await json<{ recovery: { name: string } }>(`${recover} --yes`);
    await expect
      .poll(async () => (await weir("deliveries recoveries")).stdout)
      .toMatch(new RegExp(`${recovery.name} +completed +missing +1 `));
    expect(await weir(`deliveries cancel-recovery ${recovery.name}`)).toMatchObject({ code: 1 });
    expect(await json(`deliveries cancel ${(await subscription.delivery("a")).name}`)).toMatchObject({
      state: "DELIVERY_STATE_CANCELLED",
    });
  });
});

describe("weir listen", () => {
  const listeners = async (): Promise<string[]> =>
    (await fixture.clients.subscriptions.listSubscriptions({})).subscriptions
      .map(({ name }) => name)
      .filter((name) => name.includes("/listen-"));

  test.each(["SIGINT", "SIGHUP"] as const)(
    "posts what a webhook would get, retries a failure, and cleans up on %s",
    async (signal) => {
      await using remote = await startReceiver();
      await using local = await startReceiver(() => (local.requests.length === 1 ? 500 : 204));
      const subscription = await fixture.webhook({ url: remote.url });
      const running = startCommand(
        ["listen", `source = "${subscription.source}"`, "--forward-to", local.url],
        { cwd: tmpdir(), env },
      );
      await expect.poll(listeners, { timeout: 30_000 }).toHaveLength(1);
      const data = '{\n  "big": 12345678901234567890, "text": "grün"\n}';
      const time = new Date().toISOString().replace("Z", "+00:00");
      await subscription.publish({
        id: "a",
        type: "t\u202e",
        time,
        datacontenttype: "application/json",
        data,
      });
      await expect
        .poll(() => running.written)
        .toMatch(/ 500 .* t\ufffd {2}events\/.*\n.* 204 .*\(attempt 2\)\n$/);
      running.kill(signal);
      const { code, stderr } = await running.ended;
      expect([code, await listeners()]).toEqual([0, []]);

      await subscription.until("a", "DELIVERED");
      const [first, { headers, body }] = [local.requests[0]!, local.requests[1]!];
      expect(String(body)).toContain(data);
      expect(String(body)).toBe(String(remote.requests[0]!.body));
      expect(headers["webhook-id"]).toBe(first.headers["webhook-id"]);
      const secret = /^Signing secret: (\S+)$/m.exec(stderr)![1]!;
      expect(new Webhook(secret).verify(body, headers as Record<string, string>)).toMatchObject({ id: "a" });
    },
    60_000,
  );
});

describe("weir publish, get, search and status", () => {
  test("publishes one event from flags, and finds it by the name in the search table", async () => {
    const published = await weir(
      "publish --source /flags --type t --ext tenant=eu --time now-1m --wait --data",
      '{"a": 1.0}',
    );
    const name = published.stdout.trim();
    expect((await weir(`get ${name} --json`)).stdout).toMatch(/"tenant":"eu","data":\{"a": 1\.0\}\}\n$/);
    expect(await weir("get /flags none")).toMatchObject({ code: 1 });
    expect(await json("search", "-tags:noise source = /flags", "--limit", "5")).toMatchObject({
      source: "/flags",
    });

    for (const [args, expected] of [
      [
        ["search", "source = /flags"],
        new RegExp(`TIME +LEVEL +TYPE +SUBJECT +EVENT.*\r\n.* ${name}\r\n1 of 1`),
      ],
      [["get", name], /^tenant +eu\r$.*^\{"a": 1\.0\}\r$/ms],
    ] as const) {
      const running = startCommand(args, { cwd: tmpdir(), env, isOnTerminal: true });
      await expect.poll(() => running.written, { timeout: 30_000 }).toMatch(expected);
      running.type("");
      await running.ended;
    }
  }, 60_000);

  test("publish --wait names the dead letter of a conflict, or says that a copy of an erased one will never be stored", async () => {
    const event = ["--source", "/conflict", "--type", "t", "--id", "1", "--time", new Date().toISOString()];
    const publish = async (data: string, scope: string) =>
      weir(
        "publish --wait",
        ...event,
        "--data",
        `{"n":${data}}`,
        "--token",
        await fixture.weir.token({ scope }),
      );
    const stdout = "events/%2Fconflict:1\n";
    expect(await publish("1", "events.write")).toEqual({ code: 0, stdout, stderr: "" });
    const named = expect.stringContaining("became the dead letter deadLetters/") as string;
    expect(await publish("4", "events.write")).toEqual({ code: 1, stdout, stderr: named });
    await erase(fixture.clients, 'source = "/conflict" data.n = 4');
    const [reader, writer] = await Promise.all([
      publish("4", "events.write events.read"),
      publish("4", "events.write"),
    ]);
    expect(reader).toEqual({ code: 1, stdout, stderr: expect.stringContaining("never be stored") as string });
    expect(writer).toEqual({ code: 1, stdout, stderr: expect.stringContaining("or conflicts") as string });
    for (const { stderr } of [reader, writer])
      expect(stderr).toMatch(
        new RegExp(`run: weir where events/%2Fconflict:1 --at ${fixture.weir.topic}/\\d+/\\d+\n$`),
      );
  });

  test("reports the status, and skips what the token may not read", async () => {
    await expect.poll(async () => (await weir("status")).stdout).toMatch(/^consumers\/\S+ +ok +running/m);
    const { stdout } = await weir(
      "status --json --token",
      await fixture.weir.token({ scope: "events.read" }),
    );
    expect((JSON.parse(stdout) as { checks: unknown[] }).checks.slice(-5)).toMatchObject([
      { name: "consumers", status: "skipped" },
      { name: "dead letters", status: "skipped" },
      { name: "outboxes", status: "skipped" },
      { name: "subscriptions", status: "skipped" },
      { name: "sources", status: "skipped" },
    ]);
    expect(await weir("status --token invalid")).toMatchObject({ code: 3 });
  });
});

describe("docs/guides/webhooks.md", () => {
  const page = readFileSync(join(ROOT, "docs/guides/webhooks.md"), "utf8");
  const reference = readFileSync(join(ROOT, "docs/reference/webhooks.md"), "utf8");
  const receivers = [...(page + reference).matchAll(/```js\n(.*?)```/gs)].map(([, code]) => code!);

  /** Runs the page's first command that starts with these words. */
  function runFromPage(start: string, port: string, ...more: readonly string[]): Promise<Run> {
    const line = new RegExp(`^weir (${start}.*)$`, "m").exec(page)![1]!.replace("3000", port);
    const [first, ...rest] = [...line.matchAll(/'([^']*)'|\S+/g)].map(([word, quoted]) => quoted ?? word);
    return weir(first!, ...rest, ...more);
  }

  test("has two receivers", () => expect(receivers).toHaveLength(2));

  test.each([
    ["hmac", 0, "WEBHOOK_SECRET"],
    ["ed25519", 1, "WEBHOOK_PUBLIC_KEY"],
  ])("the %s receiver verifies a webhook, and rejects a wrong key", async (scheme, index, variable) => {
    const port = String(await freePort());
    await weir("subscriptions delete orders --yes");
    const { stdout } = await runFromPage("subscriptions create", port, "--signature", scheme);
    const code = receivers[index]!.replace("3000", port);
    const receiver = spawn(process.execPath, ["--input-type=module", "--eval", code], {
      cwd: ROOT,
      env: { [variable]: /\bwh(sec|pk)_\S+/.exec(stdout)![0] },
      stdio: ["ignore", "pipe", "inherit"],
    });
    onTestFinished(() => void receiver.kill());
    let printed = "";
    await once(
      receiver.stdout.on("data", (chunk: Buffer) => (printed += String(chunk))),
      "data",
    );

    await runFromPage("publish", port);
    await expect.poll(() => printed).toBe(`listening\n${/The receiver prints `(.*?)`/.exec(page)![1]}\n`);
    await expect.poll(async () => (await runFromPage("deliveries list", port)).stdout).toContain("delivered");
    const cloudEvent = { source: "/shop", type: "com.acme.order.placed", data: '{"amount":121}\n' };
    await createWeirClient({ baseUrl: fixture.weir.baseUrl, token: await fixture.weir.token() }).publish(
      cloudEvent,
    );
    await expect.poll(() => printed).toContain(inspect(Buffer.from(cloudEvent.data)));
    expect(await runFromPage("subscriptions test", port)).toMatchObject({ code: 0 });
    await weir("subscriptions rotate-secret orders --overlap 0");
    expect((await runFromPage("subscriptions test", port)).stdout).toMatch(/rejected +401/);
  });
});
