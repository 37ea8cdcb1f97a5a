import { createHmac, randomBytes } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type MessageInitShape } from "@bufbuild/protobuf";
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";

import { Provider } from "#gen/weir/v1/signature_pb.ts";
import { Signature, type Webhook, WebhookFormat, type WebhookSchema } from "#gen/weir/v1/subscription_pb.ts";
import { loadConfig } from "#runtime/config.ts";

import { createWeirClient } from "../../sdk/index.ts";
import { loadWebhookDefaults } from "../../server/subscriptions/webhook-defaults.ts";
import { runInProcess, startCommand } from "../support/cli/command.ts";
import { type DeliveryFixture, startDeliveryFixture } from "../support/deliveries/fixture.ts";
import { type Received, startReceiver } from "../support/deliveries/receiver.ts";
import { CLOSED_ADDRESS } from "../support/closed-address.ts";
import { createTenantClients } from "../support/tenants.ts";
import { startTokenEndpoint } from "../support/deliveries/servers.ts";

type WebhookInit = MessageInitShape<typeof WebhookSchema>;

const manual = readFileSync(join(import.meta.dirname, "../../docs/reference/tenants.md"), "utf8");
const DEFAULTS = /## Defaults for new endpoints.*?```json\n(.*?)```/s.exec(manual)![1]!;
const USER_AGENT = "Acme-Webhooks/1.0";
const TYPE = "com.acme.invoice.sent";
const URL = `http://${CLOSED_ADDRESS}/hook`;

let fixture: DeliveryFixture;
let token: string;
beforeAll(async () => {
  const env = { WEIR_TENANT_ALLOWED_NETWORKS: "127.0.0.0/8", WEIR_TENANT_WEBHOOK_DEFAULTS: DEFAULTS };
  fixture = await startDeliveryFixture({ serve: true, env });
  token = await fixture.weir.token();
  const eventType = { name: `eventTypes/${TYPE}`, public: true, example: '{"total":120}' };
  await fixture.clients.eventTypes.updateEventType({ eventType });
}, 60_000);
afterAll(() => fixture[Symbol.asyncDispose]());

async function create(parent: string, value: WebhookInit, { subscriptions } = fixture.clients) {
  const { subscription, secret } = await subscriptions.createSubscription({
    parent,
    subscriptionId: `s-${randomBytes(4).toString("hex")}`,
    subscription: { filter: 'source = "/none"', destination: { case: "webhook", value } as never },
  });
  return { name: subscription!.name, secret, webhook: subscription!.destination.value as Webhook };
}

/** Runs the CLI as the operator, and returns its output. */
async function weir(...args: string[]): Promise<string> {
  vi.stubEnv("WEIR_URL", fixture.weir.baseUrl);
  vi.stubEnv("WEIR_TOKEN", token);
  const run = await runInProcess(args).finally(() => vi.unstubAllEnvs());
  return run.stdout + run.stderr;
}

function expectDefaults({ headers, body }: Received, secret: string): void {
  expect(body.toString()).toBe('{"total":120}');
  expect(headers).toMatchObject({
    "x-acme-signature": `sha256=${createHmac("sha256", secret).update(body).digest("hex")}`,
    "x-acme-event": TYPE,
    "user-agent": USER_AGENT,
  });
}

test("a tenant's webhook gets the defaults whoever creates it, and the operator's gets none", async () => {
  await using receiver = await startReceiver();
  const tenant = await createTenantClients(fixture.weir, "globex");
  for (const [parent, clients] of [
    ["", tenant],
    ["tenants/globex", fixture.clients],
  ] as const) {
    const { name, secret } = await create(parent, { url: receiver.url }, clients);
    await clients.subscriptions.testSubscription({ name, eventType: TYPE });
    expectDefaults(receiver.requests.at(-1)!, secret);
  }
  const { webhook } = await create("", { url: URL, defaultedFields: ["format"] });
  expect(webhook).toMatchObject({ format: WebhookFormat.JSON, userAgent: "", defaultedFields: [] });
  expect([webhook.extraSignature, webhook.eventHeaders]).toEqual([undefined, {}]);
});

test("the user agent is also that of handshakes and token requests", async () => {
  await using issuer = await startTokenEndpoint();
  await using receiver = await startReceiver(
    (_, response) => void response.writeHead(200, { "webhook-allowed-origin": "*" }).end(),
  );
  const oauth = { tokenUrl: issuer.url, clientId: "a", clientSecret: "b" };
  await create("tenants/globex", { url: receiver.url, handshake: true, oauth });
  expect([...issuer.requests, ...receiver.requests].map(({ headers }) => headers["user-agent"])).toEqual([
    USER_AGENT,
    USER_AGENT,
  ]);
});

test.each<[string, WebhookInit, readonly string[]]>([
  [
    "a template",
    { format: WebhookFormat.TEMPLATE, template: "{}" },
    ["extra_signature", "event_headers", "user_agent"],
  ],
  [
    "its own settings",
    {
      extraSignature: { scheme: { provider: Provider.STRIPE } },
      eventHeaders: { A: "${id}" },
      userAgent: "B",
    },
    ["format"],
  ],
  ["Ed25519", { signature: Signature.ED25519 }, ["format", "event_headers", "user_agent"]],
  [
    "Ed25519 and a secret",
    { signature: Signature.ED25519, extraSignature: { secret: "old" } },
    ["format", "extra_signature", "event_headers", "user_agent"],
  ],
  [
    "a header of the same name",
    { headers: { "x-acme-event": "a" } },
    ["format", "extra_signature", "user_agent"],
  ],
])("a webhook with %s gets only the defaults that fit", async (_, own, defaultedFields) => {
  expect((await create("tenants/initech", { url: URL, ...own })).webhook).toMatchObject({ defaultedFields });
});

test("an update can remove a default, and later ones do not bring it back", async () => {
  const { name } = await create("tenants/initech", { url: URL });
  const update = async (path: string) => {
    const { subscription } = await fixture.clients.subscriptions.updateSubscription({
      subscription: { name },
      updateMask: { paths: [path] },
    });
    return subscription!.destination.value as Webhook;
  };
  await update("webhook.extra_signature");
  const webhook = await update("webhook.user_agent");
  expect(webhook).toMatchObject({ userAgent: "", defaultedFields: ["format", "event_headers"] });
  expect(webhook.extraSignature).toBeUndefined();
});

test("weir subscriptions update replaces the user agent", async () => {
  await using receiver = await startReceiver();
  const { name } = await create("tenants/initech", { url: receiver.url });
  expect(await weir("subscriptions", "update", name, "--user-agent", "Own/2")).toMatch(/User agent +Own\/2/);
  await fixture.clients.subscriptions.testSubscription({ name });
  expect(receiver.requests[0]!.headers["user-agent"]).toBe("Own/2");
});

test("previews for a tenant follow the defaults, unless they are of a webhook that exists", async () => {
  const { subscriptions } = fixture.clients;
  const request = { parent: "tenants/globex", eventType: TYPE };
  expect(await subscriptions.previewWebhook(request)).toMatchObject({
    body: '{"total":120}',
    headers: { "x-acme-signature": "", "x-acme-event": TYPE, "user-agent": USER_AGENT },
  });
  for (const other of [{ ...request, skipDefaults: true }, { eventType: TYPE }]) {
    const { headers } = await subscriptions.previewWebhook(other);
    expect([headers["x-acme-signature"], headers["user-agent"]]).toEqual([undefined, "Weir"]);
  }
});

test("weir subscriptions apply keeps the defaults that a file leaves out, and only those", async () => {
  const folder = mkdtempSync(join(tmpdir(), "weir-defaults-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  function apply(settings = ""): Promise<string> {
    const file = join(folder, "subscriptions.yaml");
    writeFileSync(file, `tenants: {umbrella: {subscriptions: {a: {webhook: {url: "${URL}", ${settings}}}}}}`);
    return weir("subscriptions", "apply", file, "--yes");
  }
  expect(await apply()).toContain(`+ webhook.user_agent: "${USER_AGENT}"`);
  expect(await apply()).toMatch(/^Nothing to change/);
  expect((await apply("user_agent: Own")).match(/^ {2}[+-] .*/gm)).toEqual([
    `  - webhook.user_agent: "${USER_AGENT}"`,
    '  + webhook.user_agent: "Own"',
  ]);
  expect((await apply()).match(/^ {2}[+-] .*/gm)).toEqual(['  - webhook.user_agent: "Own"']);
  expect(await apply()).toMatch(/^Nothing to change/);
});

test("weir listen follows the defaults, with a tenant's token or with --tenant", async () => {
  await using receiver = await startReceiver();
  const tenant = await createTenantClients(fixture.weir, "hooli");
  const secret = `whsec_${randomBytes(32).toString("base64")}`;
  for (const [WEIR_TOKEN, ...rest] of [[tenant.token], [token, "--tenant", "hooli"]]) {
    const listener = startCommand(["listen", "--forward-to", receiver.url, "--secret", secret, ...rest], {
      cwd: tmpdir(),
      env: { WEIR_URL: fixture.weir.baseUrl, WEIR_TOKEN: WEIR_TOKEN! },
    });
    onTestFinished(() => listener.kill("SIGTERM"));
  }
  const count = async () => (await tenant.subscriptions.listSubscriptions({})).subscriptions.length;
  await expect.poll(count).toBe(2);
  await createWeirClient({ baseUrl: fixture.weir.baseUrl, token }).publish({
    source: "/billing",
    type: TYPE,
    extensions: { tenant: "hooli" },
    data: { total: 120 },
  });
  await expect.poll(() => receiver.requests.length).toBe(2);
  for (const request of receiver.requests) expectDefaults(request, secret);
});

test.each([
  ["binary", "must be a Webhook message in JSON"],
  ['{"fromat": 2}', "fromat"],
  ['{"url": "https://example.com"}', "may have only format,"],
  [
    '{"extra_signature": {"scheme": {"provider": "PROVIDER_SVIX"}, "secret": "s3cret"}}',
    "may have only format,",
  ],
  [
    '{"extra_signature": {"scheme": {"provider": "PROVIDER_CUSTOM"}}}',
    "has an invalid extra_signature.scheme.header",
  ],
  ['{"format": "WEBHOOK_FORMAT_TEMPLATE", "template": "\\"${principal}\\""}', "has an invalid template"],
  ['{"event_headers": {"Host": "${type}"}}', "has an invalid event_headers"],
  ['{"user_agent": "a\\nb"}', "has an invalid user_agent"],
])("WEIR_TENANT_WEBHOOK_DEFAULTS=%s is rejected", (value, problem) => {
  const config = loadConfig(["tenants"], { WEIR_TENANT_WEBHOOK_DEFAULTS: value });
  expect(() => loadWebhookDefaults(config)).toThrow(problem);
});
