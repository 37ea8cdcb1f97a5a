import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:https";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { Webhook } from "standardwebhooks";
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from "vitest";

import { WebhookFormat } from "#gen/weir/v1/subscription_pb.ts";

import { type Run, runWithEnv, startCommand } from "../support/cli/command.ts";
import {
  type DeliveryFixture,
  startDeliveryFixture,
  type TestSubscription,
} from "../support/deliveries/fixture.ts";
import { startReceiver } from "../support/deliveries/receiver.ts";
import { createCertificate } from "../support/certificate.ts";
import { listen, startTokenEndpoint } from "../support/deliveries/servers.ts";

const folder = mkdtempSync(join(tmpdir(), "weir-webhooks-"));
const { certificate: cert, key } = createCertificate();
const SECRET = `whsec_${Buffer.alloc(24, 1).toString("base64")}`;

let fixture: DeliveryFixture;
let env: Record<string, string>;
beforeAll(async () => {
  fixture = await startDeliveryFixture();
  env = { WEIR_URL: fixture.weir.baseUrl, WEIR_TOKEN: await fixture.weir.token(), SECRET, CLIENT: "hunter2" };
}, 60_000);
afterAll(async () => {
  rmSync(folder, { recursive: true });
  await fixture[Symbol.asyncDispose]();
});

/** Runs a command. The first argument is split at spaces. */
function weir(words: string, ...args: readonly string[]): Promise<Run> {
  return runWithEnv(env, [...words.split(" "), ...args]);
}

function file(name: string, content: string): string {
  writeFileSync(join(folder, name), content);
  return join(folder, name);
}

describe("weir subscriptions", () => {
  test("moves in a webhook with every kind of credential, and says what a new origin needs", async () => {
    await using issuer = await startTokenEndpoint();
    const seen: unknown[] = [];
    const secure = createServer({ cert, key, ca: cert, requestCert: true }, (request, response) => {
      void text(request).then((body) => {
        const { url, headers } = request;
        seen.push([url, headers.authorization, new Webhook(SECRET).verify(body, headers as never)]);
        return response.end();
      });
    });
    using server = await listen(secure, "https");
    vi.stubEnv("HOOK", `${server.url}/hunter2`);
    const created = await weir(
      `subscriptions create moved --filter id=none --webhook-env HOOK --secret-env SECRET --oauth-token-url ${issuer.url} --oauth-client-id weir --oauth-client-secret-env CLIENT`,
      "--ca-file",
      file("cert.pem", cert),
      "--client-cert-file",
      file("cert.pem", cert),
      "--client-key-file",
      file("key.pem", key),
      "--template-file",
      file("t.json", '{"is": "${type}"}'),
    );
    expect(created.stdout).toMatch(
      /is secret\)$.*^Format +template$.*^Client certificate +CN=localhost, valid/ms,
    );
    expect(created.stdout).not.toMatch(/hunter2|whsec_/);
    const rotated = await weir("subscriptions rotate-secret moved --secret-env SECRET --json");
    expect([rotated.code, rotated.stdout.includes("whsec_")]).toEqual([0, false]);
    const other = await fixture.pull();
    await other.publish({ id: "a", type: "stored" });
    await weir(`subscriptions test moved --event events/${encodeURIComponent(other.source)}:a`);
    expect(seen).toEqual([["/hook/hunter2", "Bearer token-1", { is: "stored" }]]);

    await using plain = await startReceiver();
    const moved = await weir(`subscriptions update moved --webhook ${plain.url.replace("http", "https")}`);
    expect(moved.stderr).toMatch(/^Deliveries wait.*: oauth.client_secret, tls.client_key\n$/);
    expect((await weir("subscriptions")).stdout).toMatch(/^moved +active, credentials missing/m);
    const removed = await weir(
      `subscriptions update moved --webhook ${plain.url} --no-secret-url --remove-oauth --remove-ca --remove-client-cert --format json`,
    );
    expect([removed.stderr, removed.stdout.includes(plain.url)]).toEqual(["", true]);
    expect(await weir("subscriptions test moved")).toMatchObject({ code: 0 });
    expect(plain.requests[0]!.headers["content-type"]).toBe("application/json");
  });
});

describe("weir listen", () => {
  async function startListener({ source }: TestSubscription, ...args: readonly string[]) {
    const filter = `source = "${source}"`;
    const running = startCommand(["listen", filter, ...args], { cwd: folder, env });
    onTestFinished(async () => {
      running.kill("SIGINT");
      await running.ended;
    });
    const own = async () =>
      (await fixture.clients.subscriptions.listSubscriptions({})).subscriptions.find(
        (each) => each.name.includes("/listen-") && each.filter === filter,
      );
    await expect.poll(own, { timeout: 30_000 }).toBeDefined();
    return { running, backlog: async () => (await own())!.health!.backlog };
  }

  test.each([
    ["--header Content-Type:application/json", "use the json format"],
    ["--header Host:shop.test", "Weir sets this header itself"],
    ["--format template", "Give a template"],
    ['--template "${subjet}"', "Did you mean subject?"],
    ["--template {} --format thin", "does not apply to --format thin"],
  ])("rejects %s, as a subscription does", async (args, reason) => {
    expect(await weir(`listen --forward-to 127.0.0.1:1 ${args}`)).toMatchObject({
      code: 2,
      stderr: expect.stringContaining(reason),
    });
  });

  test("sends a webhook's template and headers, and does not retry a 400", async () => {
    await using remote = await startReceiver();
    await using local = await startReceiver(() => 400);
    const template = '["${data.n}", "${offset}", "${receive_time}", "${principal}", "at ${time}"]';
    const hook = await fixture.webhook({ url: remote.url, format: WebhookFormat.TEMPLATE, template });
    const { running, backlog } = await startListener(
      hook,
      "--forward-to",
      local.url,
      "--template",
      template,
      "--secret-env",
      "SECRET",
    );
    await hook.publish({ id: "a", datacontenttype: "application/json", data: '{"n": 12345678901234567890}' });
    await expect.poll(() => running.written).toContain(" 400 ");
    await expect.poll(backlog).toBe(0n);
    await hook.until("a", "DELIVERED");

    const [sent, forwarded] = [remote, local].map(({ requests }) =>
      requests.map(({ headers, body }) => [
        Object.keys(headers).toSorted(),
        headers["content-type"],
        String(body),
      ]),
    );
    expect(forwarded).toEqual(sent);
    running.kill("SIGINT");
    expect((await running.ended).stderr).toContain("Signing secret: from --secret-env\n");
  }, 60_000);

  test("accepts a self-signed certificate only with --skip-verify", async () => {
    using server = await listen(
      createServer({ cert, key }, (_, response) => response.end()),
      "https",
    );
    const source = await fixture.pull();
    const strict = await startListener(source, "--forward-to", server.url);
    const other = await fixture.pull();
    const lenient = await startListener(other, "--forward-to", server.url, "--skip-verify");
    await Promise.all([source.publish("a"), other.publish("a")]);
    await expect.poll(() => strict.running.written).toMatch(/ ERR .*--skip-verify/);
    await expect.poll(() => lenient.running.written).toContain(" 200 ");
  }, 60_000);
});
