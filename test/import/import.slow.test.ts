import { randomBytes } from "node:crypto";
import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Webhook as StandardWebhook } from "standardwebhooks";
import { Webhook as SvixWebhook } from "svix";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";

import { Stage } from "#gen/weir/v1/event_pb.ts";

import { subscriptionIdOf } from "../../cli/import/convert.ts";
import { type Subscription, SubscriptionState } from "../../sdk/deliveries.ts";
import { type Run, runWithEnv, startCommand } from "../support/cli/command.ts";
import { type DeliveryFixture, startDeliveryFixture } from "../support/deliveries/fixture.ts";
import { type Received, startReceiver } from "../support/deliveries/receiver.ts";
import { sketch, toMessage } from "../support/server/events.ts";
import { createCertificate } from "../support/certificate.ts";
import {
  application,
  endpoint,
  failure,
  HOSTED_ONLY,
  POLLING_ENDPOINT,
  startSvixServer,
  SVIX_TOKEN,
  type SvixEndpoint,
  type SvixServer,
} from "../support/deliveries/svix-server.ts";

const [PAID, SENT] = ["invoice.paid", "invoice.sent"];
const PAYLOAD = '{"total": 12345678901234567890,  "a": 1}';

let fixture: DeliveryFixture;
let env: Readonly<Record<"WEIR_URL" | "WEIR_TOKEN" | "SVIX_AUTH_TOKEN", string>>;
beforeAll(async () => {
  fixture = await startDeliveryFixture({ env: { WEIR_TENANT_ALLOWED_NETWORKS: "127.0.0.0/8" } });
  // Only the scopes that the help names.
  const token = await fixture.weir.token({ scope: "subscriptions.write tenants.write events.read" });
  env = { WEIR_URL: fixture.weir.baseUrl, WEIR_TOKEN: token, SVIX_AUTH_TOKEN: SVIX_TOKEN };
  for (const type of [PAID, SENT])
    await fixture.clients.eventTypes.updateEventType({
      eventType: { name: `eventTypes/${type}`, public: true },
    });
}, 60_000);
afterAll(() => fixture[Symbol.asyncDispose]());

/** Runs the import, and checks that it prints no secret and nothing that controls a terminal. */
async function importFrom(svix: SvixServer, flags = "--yes", variables = {}): Promise<Run> {
  const args = ["import", "svix", "--svix-url", svix.url, ...flags.split(" ").filter(Boolean)];
  const run = await runWithEnv({ ...env, ...variables }, args);
  expect(run.stdout + run.stderr).not.toMatch(/s3cret|whsec_|\p{Bidi_Control}|[^\P{Cc}\n]/u);
  return run;
}

const nameOf = (tenant: string, { id }: SvixEndpoint): string =>
  `tenants/${tenant}/subscriptions/${subscriptionIdOf(id)}`;

async function stored(tenant: string, imported: SvixEndpoint): Promise<Subscription> {
  return (await fixture.clients.subscriptions.getSubscription({ name: nameOf(tenant, imported) }))
    .subscription!;
}

async function tenantOf(id: string) {
  return (await fixture.clients.tenants.getTenant({ name: `tenants/${id}` })).tenant!;
}

async function publish(tenant: string, type: string, extensions = {}): Promise<void> {
  const event = toMessage(
    sketch({ type, tenant, datacontenttype: "application/json", ...extensions }, PAYLOAD),
  );
  await fixture.clients.ingest.createEvent({ event, waitFor: Stage.STORED });
}

function headersOf({ headers }: Received, prefix: string): Record<string, string> {
  return Object.fromEntries(Object.entries(headers).filter(([name]) => name.startsWith(prefix))) as never;
}

test("a receiver that Svix called gets the same payload, headers and signature, also after it answered 400", async () => {
  await using receiver = await startReceiver(() => (receiver.requests.length === 1 ? 400 : 200));
  const orders = endpoint(
    {
      url: receiver.url.replace("//", "//shop:s3cret%21@"),
      filterTypes: [PAID],
      throttleRate: 50,
      uid: "orders",
    },
    { headers: { headers: { "X-Shop": "s3cret", "Content-Type": "application/json" }, sensitive: [] } },
  );
  await using svix = await startSvixServer([application({ uid: "acme", name: "Acme Ltd" }, [orders])]);
  expect(await importFrom(svix)).toMatchObject({
    code: 0,
    stdout: `Named tenants/acme\nCreated ${nameOf("acme", orders)}\n`,
  });
  expect(await tenantOf("acme")).toMatchObject({ displayName: "Acme Ltd" });
  expect(await stored("acme", orders)).toMatchObject({
    description: "orders",
    destination: { value: { maxPerSecond: 50 } },
  });

  await publish("acme", SENT);
  await publish("acme", PAID);
  const name = nameOf("acme", orders);
  await expect.poll(async () => (await stored("acme", orders)).health!.lastError).toContain("400");
  // This makes the retry due.
  await fixture.clients.subscriptions.resumeSubscription({ name });
  await expect.poll(() => receiver.requests).toHaveLength(2);
  for (const request of receiver.requests) {
    expect(String(request.body)).toBe(PAYLOAD);
    expect(request.headers).toMatchObject({
      "ce-type": PAID,
      "content-type": "application/json",
      "x-shop": "s3cret",
      authorization: `Basic ${btoa("shop:s3cret!")}`,
    });
    new SvixWebhook(orders.secret.key).verify(request.body, headersOf(request, "svix-"));
    new StandardWebhook(orders.secret.key).verify(request.body, headersOf(request, "webhook-"));
  }
  expect(svix.exchanges.filter(({ method }) => method !== "GET")).toEqual([]);
});

test("a secret without prefix or padding, and a short one, still sign", async () => {
  await using receiver = await startReceiver();
  const [long, short] = [randomBytes(25).toString("base64"), randomBytes(22).toString("base64")];
  const endpoints = [long.replaceAll("=", ""), `whsec_${short}`].map((key) =>
    endpoint({ url: receiver.url }, { secret: { key } }),
  );
  await using svix = await startSvixServer([application({ uid: "secrets" }, endpoints)]);
  expect((await importFrom(svix)).stderr.match(/but not webhook-signature/g)).toHaveLength(1);
  for (const [index, key] of [long, short].entries()) {
    await fixture.clients.subscriptions.testSubscription({ name: nameOf("secrets", endpoints[index]!) });
    const request = receiver.requests[index]!;
    const [id, seconds] = ["id", "timestamp"].map((part) => String(request.headers[`svix-${part}`]));
    const signature = new SvixWebhook(key).sign(id!, new Date(Number(seconds) * 1_000), request.body);
    expect(request.headers["svix-signature"]).toBe(signature);
  }
});

test("what cannot be carried over arrives disabled with its reason, and sends nothing until it is resumed", async () => {
  await using receiver = await startReceiver();
  const url = (path: string): string => `${receiver.url}/${path}`;
  const withHeaders = (headers: object, sensitive: string[] = []) => ({ headers: { headers, sensitive } });
  const many = Array.from({ length: 65 }, (_, index) => `type.${index}`);
  const cases: readonly [RegExp, object, Partial<SvixEndpoint>?][] = [
    [/^Its channels/, { url: url("channels"), channels: ["eu", "a:b+c"], filterTypes: [PAID, SENT] }],
    [/^Its event types/, { filterTypes: [PAID, ...many] }],
    [/^It was disabled/, { disabled: true }],
    [/^Its transformation/, {}, { transformation: HOSTED_ONLY.transformation }],
    [/^Its OAuth/, {}, { oauth: HOSTED_ONLY.oauth }],
    [/^Its client certificate/, {}, { mtls: HOSTED_ONLY.mtls }],
    [/^Its certificate authority/, {}, { ca: { cert: "not PEM" } }],
    [/^Its Ed25519/, {}, { secret: { key: `whpk_${randomBytes(32).toString("base64")}` } }],
    [/imported: Authorization\.$/, {}, withHeaders({ "X-Kept": "s3cret" }, ["Authorization"])],
    [/imported: Ce-Shop, X-Name\.$/, {}, withHeaders({ "Ce-Shop": "1", "X-Name": "s3creté", "X-Kept": "1" })],
    [
      /imported: type\.0, .*type\.64\.$/,
      {},
      withHeaders(Object.fromEntries(many.map((each) => [each, "1"]))),
    ],
  ];
  const endpoints = cases.map(([, entry, below]) => endpoint({ url: url("disabled"), ...entry }, below));
  const active = endpoint(
    { url: url("active") },
    { transformation: { ...HOSTED_ONLY.transformation, enabled: false } },
  );
  await using svix = await startSvixServer([application({ uid: "lossy" }, [...endpoints, active])]);
  const { code, stderr } = await importFrom(svix);
  expect([code, stderr]).toEqual([0, expect.stringContaining("1 to create active, 11 to create disabled")]);
  for (const [index, [reason]] of cases.entries()) {
    const { state, disabledReason, createTime, disableTime } = await stored("lossy", endpoints[index]!);
    expect(disabledReason).toMatch(reason);
    expect([state, disableTime]).toEqual([SubscriptionState.DISABLED, createTime]);
  }
  expect((await stored("lossy", endpoints[9]!)).destination.value).toHaveProperty("headers", {
    "X-Kept": "",
  });

  await publish("lossy", PAID, { tags: "us" });
  await publish("lossy", PAID, { tags: "a:b+c" });
  await expect
    .poll(() => receiver.requests.map(({ path }) => path))
    .toEqual(["/hook/active", "/hook/active"]);
  const backlogs = endpoints.slice(0, 3).map(async (each) => (await stored("lossy", each)).health!.backlog);
  expect(await Promise.all(backlogs)).toEqual([1n, 0n, 2n]);
  await fixture.clients.subscriptions.resumeSubscription({ name: nameOf("lossy", endpoints[0]!) });
  await expect.poll(() => receiver.requests.slice(2).map(({ path }) => path)).toEqual(["/hook/channels"]);
});

test("the plan names the types to make public, and nothing changes without consent", async () => {
  const [some, all] = [
    endpoint({ filterTypes: [PAID, "user.archived"] }),
    endpoint({ description: "CRM\u001b" }),
  ];
  const app = application({ uid: "planned", name: "Evil\u001b]0;\u202e\nLtd" }, [some, all]);
  await using svix = await startSvixServer([app], [PAID, SENT, "user.created"]);
  const plan = [
    `Tenant planned, from ${app.id}`,
    '  Set the display name "Evil\ufffd]0;\ufffd Ltd"',
    `  Create ${subscriptionIdOf(some.id)} for https://hooks.example`,
    `    Filter: type = "${PAID}" OR type = "user.archived"`,
    `  Create ${subscriptionIdOf(all.id)} for https://hooks.example`,
    "    Description: CRM\ufffd",
    "    Filter: (all events)",
    "1 application with 2 endpoints: 2 to create active, 0 to create disabled, 0 already imported, 0 skipped.",
    "Tenants get only public types. Make these public with `weir types push` before the cut-over:",
    "  user.archived",
    "  user.created\n",
  ].join("\n");
  expect(await importFrom(svix, "--dry-run")).toEqual({ code: 0, stdout: plan, stderr: "" });
  expect(await importFrom(svix, "")).toMatchObject({
    code: 1,
    stdout: "",
    stderr: expect.stringContaining(plan) as string,
  });
  expect(JSON.parse((await importFrom(svix, "--dry-run --json")).stdout)).toMatchObject({
    applications: [
      {
        application: app.id,
        tenant: "planned",
        endpoints: [some, all].map((each) => ({
          endpoint: each.id,
          action: "create",
          subscription: { name: nameOf("planned", each) },
        })),
      },
    ],
    typesToMakePublic: ["user.archived", "user.created"],
  });
  expect(await tenantOf("planned")).toMatchObject({ displayName: "", subscriptionCount: 0 });

  const lines = (await importFrom(svix, "--yes --json")).stdout.trim().split("\n");
  expect(lines.map((line) => (JSON.parse(line) as Subscription).name)).toEqual(
    [some, all].map((each) => nameOf("planned", each)),
  );
  expect((await importFrom(svix)).stdout).toContain("  user.archived\n  user.created\n");
});

test("a second run creates only what is missing, even if ids differ in case alone", async () => {
  const [first, second, third] = ["aA", "Aa", "aa"].map((end) =>
    endpoint({}, { id: `ep_${"1".repeat(25)}${end}` }),
  );
  await using svix = await startSvixServer([application({ uid: "twice" }, [first!, second!, third!])]);
  const setLimit = (subscriptions: number) =>
    fixture.clients.tenants.updateTenant({
      tenant: { name: "tenants/twice", displayName: "Ours", limits: { subscriptions } },
    });
  await setLimit(2);
  expect(await importFrom(svix)).toMatchObject({
    code: 1,
    stderr: expect.stringContaining(
      "weir tenants update tenants/twice --set-limit subscriptions=3",
    ) as string,
  });
  // Released ids must never change, or a later run would create each subscription again.
  const name = `tenants/twice/subscriptions/ep-${"1".repeat(25)}aa-1`;
  const { subscription: paused } = await fixture.clients.subscriptions.pauseSubscription({ name });

  await setLimit(3);
  const before = svix.exchanges.length;
  expect(await importFrom(svix)).toMatchObject({ code: 0, stdout: `Created ${nameOf("twice", third!)}\n` });
  expect(svix.exchanges.slice(before).filter(({ url }) => url.pathname.endsWith("/secret"))).toHaveLength(1);
  expect(await stored("twice", first!)).toEqual(paused);
  expect(await tenantOf("twice")).toMatchObject({ displayName: "Ours", subscriptionCount: 3 });
  expect(await importFrom(svix, "")).toMatchObject({
    code: 0,
    stdout: expect.stringContaining("3 already imported") as string,
  });
});

test("the tenant is the application's uid or else its id, and --app and --tenant-from choose", async () => {
  const [named, unnamed] = [application({ uid: "named" }, [endpoint()]), application({}, [endpoint()])];
  await using svix = await startSvixServer([named, unnamed]);
  const tenantsWith = async (flags: string) =>
    (await importFrom(svix, `--dry-run ${flags}`)).stdout.match(/(?<=^Tenant )\w+/gm);
  expect(await tenantsWith("")).toEqual(["named", unnamed.id]);
  expect(await tenantsWith("--tenant-from id")).toEqual([named.id, unnamed.id]);
  expect(await tenantsWith(`--app named --app ${named.id}`)).toEqual(["named"]);

  await using clashing = await startSvixServer([unnamed, application({ uid: unnamed.id }, [])]);
  expect(await importFrom(clashing)).toMatchObject({
    code: 2,
    stderr: expect.stringContaining("same tenant") as string,
  });
});

test("what cannot exist in Weir is skipped, the rest is imported, and each difference is named", async () => {
  const { certificate } = createCertificate();
  const internal = endpoint({ url: "http://10.0.0.1/s3cret" });
  const good = endpoint(
    { rateLimit: 20, description: "é".repeat(600), "new\u202e": 1 },
    { ca: { cert: certificate } },
  );
  const [plain, unnameable] = [endpoint(), endpoint()];
  await using svix = await startSvixServer([
    application({ uid: "partial", throttleRate: 10 }, [internal, good, plain], [POLLING_ENDPOINT]),
    application({ uid: "a".repeat(129) }, [unnameable]),
  ]);
  svix.intercept = (path) => (path.endsWith("/oauth") ? failure(403, "Not on this plan") : undefined);
  const { code, stderr } = await importFrom(svix);
  expect(code).toBe(1);
  for (const text of [
    `Skip ${internal.id}. url: 10.0.0.1 is a private`,
    `Skip ${unnameable.id}. The application's uid is not a valid tenant id`,
    "does not know, and leaves out: new\ufffd.",
    "refused to say whether endpoints use OAuth.",
    "such as polling endpoints",
  ])
    expect(stderr).toContain(text);
  expect(await stored("partial", good)).toMatchObject({
    state: SubscriptionState.ACTIVE,
    description: "é".repeat(512),
    destination: { value: { maxPerSecond: 20, tls: { ca: certificate } } },
  });
  expect((await stored("partial", plain)).destination.value).toHaveProperty("maxPerSecond", 10);
  expect(stderr).not.toContain("rate limit");
});

test.each([403, 404])(
  "the plan says that Svix answered %i when asked for other destinations",
  async (status) => {
    await using svix = await startSvixServer([application({ uid: `unlisted-${status}` }, [endpoint()])]);
    svix.intercept = (path) => (path.endsWith("/destination") ? failure(status, "No") : undefined);
    const { code, stderr } = await importFrom(svix);
    expect(code).toBe(0);
    expect(stderr).toMatch(new RegExp(`Warning: Svix did not list .*Status ${status}`));
  },
);

test("what is deleted during the import is skipped, but no other 404 is", async () => {
  const [trigger, gone, kept] = [endpoint(), endpoint(), endpoint()];
  const endpoints = [gone, kept];
  const [early, late] = [application({}, [endpoint()]), application({}, [endpoint(), trigger])];
  await using svix = await startSvixServer([early, late, application({ uid: "stays" }, endpoints)]);
  svix.intercept = (path) => (path.endsWith(`${kept.id}/secret`) ? failure(404, "Not found") : undefined);
  expect(await importFrom(svix)).toMatchObject({ code: 3 });

  const deleted = [early.id];
  svix.intercept = (path) => {
    if (path.includes(trigger.id)) deleted.push(late.id);
    if (path.includes(gone.id) && endpoints[0] === gone) endpoints.shift();
    return [gone.id, ...deleted].some((id) => path.includes(id)) ? failure(404, "Not found") : undefined;
  };
  const { code, stdout, stderr } = await importFrom(svix);
  expect([code, stdout]).toEqual([0, `Named tenants/stays\nCreated ${nameOf("stays", kept)}\n`]);
  for (const { id } of [early, late])
    expect(stderr).toContain(`${id}\n  Warning: The application was deleted`);
  expect(stderr).toContain(`Warning: The endpoint ${gone.id} was deleted`);
});

test("nothing changes if Svix fails on the last endpoint, or its token is missing", async () => {
  const last = endpoint();
  await using svix = await startSvixServer([
    application({ uid: "early" }, [endpoint()]),
    application({}, [last]),
  ]);
  svix.intercept = (path) => (path.endsWith(`${last.id}/secret`) ? failure(403, "Not allowed") : undefined);
  expect(await importFrom(svix)).toMatchObject({
    code: 3,
    stderr: expect.stringContaining("403 (Not allowed)") as string,
  });
  for (const token of ["", "s3cret\ns3cret"])
    expect(await importFrom(svix, "--yes", { SVIX_AUTH_TOKEN: token })).toMatchObject({ code: 2 });
  expect(await tenantOf("early")).toMatchObject({ displayName: "", subscriptionCount: 0 });
});

test("the command asks on a terminal, and writes no file", async () => {
  const folder = mkdtempSync(join(tmpdir(), "weir-import-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  await using svix = await startSvixServer([application({ uid: "asked" }, [endpoint()])]);
  const running = startCommand(["import", "svix", "--svix-url", svix.url], {
    cwd: folder,
    env: { ...env, HOME: folder, TMPDIR: folder },
    isOnTerminal: true,
  });
  await expect.poll(() => running.written).toContain("Type import to confirm");
  running.type("import\n");
  expect(await running.ended).toMatchObject({ code: 0 });
  expect(await tenantOf("asked")).toMatchObject({ subscriptionCount: 1 });
  expect(readdirSync(folder)).toEqual([]);
});

test("CreateSubscription rejects a disabled reason that it cannot store", async () => {
  const { subscriptions } = fixture.clients;
  const subscription = { destination: { case: "pull", value: {} } } as const;
  for (const disabledReason of ["a\0", "a".repeat(1_025)]) {
    const created = subscriptions.createSubscription({ subscriptionId: "a", subscription, disabledReason });
    await expect(created).rejects.toThrow("at most 1024 bytes");
  }
});
