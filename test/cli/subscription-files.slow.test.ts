import { execFileSync } from "node:child_process";
import { createHmac, randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer, request } from "node:http";
import { type AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Webhook } from "standardwebhooks";
import { afterAll, beforeAll, expect, test } from "vitest";

import { createTemporarySubscription } from "../../cli/subscriptions/temporary.ts";
import {
  createWeirDeliveryClient,
  SubscriptionState,
  type WeirDeliveryClient,
} from "../../sdk/deliveries.ts";
import { createWeirClient } from "../../sdk/index.ts";
import { type DeliveryFixture, startDeliveryFixture } from "../support/deliveries/fixture.ts";
import { startReceiver } from "../support/deliveries/receiver.ts";
import { createCertificate } from "../support/certificate.ts";
import { type Run, runWithEnv } from "../support/cli/command.ts";
import { queryOnce } from "../support/postgres/query.ts";

type Variables = Readonly<Record<string, string>>;

const folder = mkdtempSync(join(tmpdir(), "weir-apply-"));
const FILE = join(folder, "subscriptions.yaml");
const SECRET = `whsec_${randomBytes(32).toString("base64")}`;
const NOTHING = { code: 0, stdout: expect.stringMatching(/^Nothing to change\.\n/) as string };

let fixture: DeliveryFixture;
let token: string;
let client: WeirDeliveryClient;
beforeAll(async () => {
  fixture = await startDeliveryFixture({ serve: true, env: { WEIR_TENANT_ALLOWED_NETWORKS: "127.0.0.0/8" } });
  token = await fixture.weir.token();
  client = createWeirDeliveryClient({ baseUrl: fixture.weir.baseUrl, token });
}, 60_000);
afterAll(async () => {
  rmSync(folder, { recursive: true });
  await fixture[Symbol.asyncDispose]();
});

/** Runs `weir subscriptions`, and checks that it prints no secret. */
async function weir(words: string, variables: Variables = {}): Promise<Run> {
  const env = { WEIR_URL: fixture.weir.baseUrl, WEIR_TOKEN: token, ...variables };
  const args = words.split(" ").map((word) => (word === "FILE" ? FILE : word));
  const run = await runWithEnv(env, ["subscriptions", ...args]);
  expect(run.stdout + run.stderr).not.toMatch(/s3cret|whsec_|PRIVATE KEY/);
  return run;
}

function apply(text: string, variables: Variables = {}, flags = "--yes"): Promise<Run> {
  writeFileSync(FILE, text);
  return weir(`apply FILE ${flags}`.trim(), variables);
}

/** A file with the subscriptions of one tenant, each on its own line from line 4. Each test has its own tenant. */
function fileOf(tenant: string, ...subscriptions: readonly string[]): string {
  const lines = subscriptions.map((each) => `\n      ${each}`).join("") || " {}";
  return `tenants:\n  ${tenant}:\n    subscriptions:${lines}\n`;
}

async function stored(tenant: string) {
  const { subscriptions } = await client.subscriptions.listSubscriptions({ parent: `tenants/${tenant}` });
  return subscriptions;
}

const idsOf = async (tenant: string) => (await stored(tenant)).map(({ name }) => name.split("/").at(-1));

test("apply shows its plan, changes nothing the second time, and returns a removed field to its default", async () => {
  const full = fileOf(
    "plan",
    "hook: {description: Old, webhook: {url: 'http://127.0.0.1:1/a', timeout: 20000ms, max_in_flight: 5}, retry: {retry_statuses: [404, 404]}}",
    "queue: {pull: {}}",
  );
  const planned = await apply(full, {}, "--dry-run");
  expect(planned.stdout).toMatch(
    /^Create tenants\/plan\/subscriptions\/hook\n.*\+ webhook\.timeout: "20s"\n/s,
  );
  expect(await apply(full, {}, "")).toMatchObject({ code: 1, stderr: expect.stringContaining("--yes") });
  expect(await stored("plan")).toEqual([]);

  expect(await apply(full)).toMatchObject({
    code: 0,
    stderr: planned.stdout,
    stdout: expect.stringMatching(/^Created \S+hook\n.*rotate-secret.*\nCreated \S+queue\n$/),
  });
  const created = await stored("plan");
  expect(await apply(full)).toMatchObject(NOTHING);

  const bare = fileOf("plan", "hook: {webhook: {url: 'http://127.0.0.1:1/a'}}", "queue: {pull: {}}");
  expect(JSON.parse((await apply(bare, {}, "--dry-run --json")).stdout)).toMatchObject({
    subscriptions: [{ name: "tenants/plan/subscriptions/hook", webhook: { timeout: "15s" } }],
    deletions: [],
  });
  expect((await stored("plan")).map(({ etag }) => etag)).toEqual(created.map(({ etag }) => etag));

  await client.subscriptions.pauseSubscription({ name: created[0]!.name });
  expect((await apply(bare)).stderr).toBe(`Change tenants/plan/subscriptions/hook, which stays paused
  - webhook.timeout: "20s"
  + webhook.timeout: "15s"
  - webhook.max_in_flight: 5
  + webhook.max_in_flight: 50
  - description: "Old"
  - retry.retry_statuses: [404]
`);
  expect((await stored("plan"))[0]).toMatchObject({ description: "", state: SubscriptionState.PAUSED });
  expect(await apply(bare)).toMatchObject(NOTHING);
});

test("secrets come from variables, replace the stored ones when they change, and the signing secret stays", async () => {
  await using receiver = await startReceiver();
  await using moved = await startReceiver();
  const file = fileOf(
    "keys",
    "hook: {secret: {env: SIGN}, webhook: {url: {env: URL}, headers: {X-Key: {env: KEY}}}}",
  );
  const first = { SIGN: SECRET, URL: `${receiver.url}/s3cret-1`, KEY: "s3cret-1" };
  const second = { SIGN: `whsec_${"A".repeat(40)}`, URL: `${receiver.url}/s3cret-2`, KEY: "s3cret-2" };
  async function sent(to = receiver): Promise<unknown> {
    await client.subscriptions.testSubscription({ name: "tenants/keys/subscriptions/hook" });
    const { path, headers, body } = to.requests.at(-1)!;
    new Webhook(SECRET).verify(body, headers as Record<string, string>);
    return [path.split("/").at(-1), headers["x-key"]];
  }
  const needed = (name: string) => ({
    code: 2,
    stderr: expect.stringMatching(
      `line 4: .*The environment variable ${name} is not set, or is empty`,
    ) as string,
  });

  expect(await apply(file, { ...first, KEY: " " })).toMatchObject(needed("KEY"));
  expect(await apply(file, { ...first, SIGN: "" })).toMatchObject(needed("SIGN"));
  expect(await apply(file, first, "--yes --json")).toMatchObject({ code: 0 });
  expect(await apply(file, first)).toMatchObject(NOTHING);
  expect(await apply(file, { ...first, SIGN: second.SIGN })).toMatchObject(NOTHING);
  expect((await apply(file, { ...second, URL: first.URL })).stderr).toContain("~ webhook.headers.X-Key");
  expect(await sent()).toEqual(["s3cret-1", "s3cret-2"]);
  await apply(file, second);
  expect(await sent()).toEqual(["s3cret-2", "s3cret-2"]);
  expect(await apply(file, second)).toMatchObject(NOTHING);

  expect(await apply(file, { ...second, KEY: "" }, "--yes --update-secrets")).toMatchObject(needed("KEY"));
  expect((await apply(file, second, "--yes --update-secrets")).stderr).toContain("~ webhook.headers.X-Key");

  const described = file.replace("hook: {", "hook: {description: New, ");
  expect(await apply(described, { URL: "", KEY: "" })).toMatchObject({
    stdout: "Changed tenants/keys/subscriptions/hook\n",
    stderr: expect.stringMatching(/^Warning: .*line 4: .*the stored value stays/),
  });
  expect(await sent()).toEqual(["s3cret-2", "s3cret-2"]);

  const URL = `${moved.url}/s3cret-3`;
  expect(await apply(described, { URL, KEY: "" })).toMatchObject(needed("KEY"));
  expect(await apply(described, { URL, KEY: "s3cret-3" })).toMatchObject({ code: 0 });
  expect(await sent(moved)).toEqual(["s3cret-3", "s3cret-3"]);
});

test("apply does not undo the rotation of an extra signature's secret", async () => {
  await using receiver = await startReceiver();
  const name = "tenants/rotated/subscriptions/hook";
  const extra = "extra_signature: {scheme: {provider: github}, secret: {env: EXTRA}}";
  const file = (text: string) =>
    fileOf("rotated", `hook: {description: ${text}, webhook: {url: '${receiver.url}', ${extra}}}`);
  const variables = { EXTRA: "s3cret-1" };
  async function isSignedWith(secret: string): Promise<boolean> {
    await client.subscriptions.testSubscription({ name });
    const { headers, body } = receiver.requests.at(-1)!;
    const digest = createHmac("sha256", secret).update(body).digest("hex");
    return headers["x-hub-signature-256"] === `sha256=${digest}`;
  }
  await apply(file("Old"), variables);
  await client.subscriptions.rotateSecret({ name, extraSecret: "s3cret-2", overlap: {} });
  expect(await apply(file("Old"), variables)).toMatchObject(NOTHING);
  expect((await apply(file("New"), variables)).stdout).toBe(`Changed ${name}\n`);
  expect(await isSignedWith("s3cret-2")).toBe(true);
  await apply(file("New"), variables, "--yes --update-secrets");
  expect(await isSignedWith("s3cret-1")).toBe(true);
});

test("a URL with a token is kept as a secret, unless it is stored as a visible one or the user chooses to show it", async () => {
  await using receiver = await startReceiver();
  const { origin } = new URL(receiver.url);
  const url = (letter: string) => `${origin}/services/T0/B0/s3cret${letter.repeat(18)}`;
  const webhookOf = async (id: string) =>
    (await stored("chat")).find(({ name }) => name.endsWith(id))!.destination.value;
  const secret = { url: origin, secretUrl: true };
  await weir(`create flag --tenant chat --signature ed25519 --webhook ${url("A")}`);
  expect(await webhookOf("flag")).toMatchObject(secret);
  const harmless = `${origin}/?key=orders`;
  await weir(`update flag --tenant chat --webhook ${harmless} --no-secret-url`);
  expect(await webhookOf("flag")).toMatchObject({ url: harmless });
  await weir(`create shown --tenant chat --signature ed25519 --webhook ${harmless} --no-secret-url`);
  expect(await webhookOf("shown")).toMatchObject({ url: harmless });
  await weir(`create moved --tenant chat --signature ed25519 --webhook ${receiver.url}`);
  expect(await webhookOf("moved")).toMatchObject({ url: receiver.url });
  await weir(`update moved --tenant chat --webhook ${url("A")}`);
  expect(await webhookOf("moved")).toMatchObject(secret);

  const file = (id: string, letter: string) => fileOf("chat", `${id}: {webhook: {url: '${url(letter)}'}}`);
  for (const letter of ["A", "B"]) {
    expect((await apply(file("filed", letter))).stdout).toMatch(/^(Created|Changed) /);
    expect(await apply(file("filed", letter))).toMatchObject(NOTHING);
    expect(await webhookOf("filed")).toMatchObject(secret);
    await client.subscriptions.testSubscription({ name: "tenants/chat/subscriptions/filed" });
    expect(origin + receiver.requests.at(-1)!.path).toBe(url(letter));
  }

  const shown = fileOf("chat", `filed: {webhook: {url: '${harmless}', secret_url: false}}`);
  expect((await apply(shown)).stdout).toMatch(/^Changed /);
  expect(await apply(shown)).toMatchObject(NOTHING);
  expect(await webhookOf("filed")).toMatchObject({ url: harmless });

  await apply(fileOf("chat", `earlier: {webhook: {url: '${receiver.url}'}}`));
  await queryOnce(
    fixture.weir.databaseUrl,
    `update delivery.subscription set destination = destination || '{"url": "${url("A")}"}' where id = 'chat/earlier'`,
  );
  expect(await apply(file("earlier", "A"))).toMatchObject(NOTHING);
  expect(await webhookOf("earlier")).toMatchObject({ url: url("A") });
  expect((await weir("export --tenant chat")).stdout).toContain("SUBSCRIPTION_CHAT_EARLIER_URL");
});

test("a new webhook is sent as application/json, and apply does not replace the stored format structured", async () => {
  await using receiver = await startReceiver();
  const name = "tenants/format/subscriptions/hook";
  const file = fileOf("format", `hook: {webhook: {url: '${receiver.url}'}}`);
  async function sentType(): Promise<unknown> {
    await client.subscriptions.testSubscription({ name });
    return receiver.requests.at(-1)!.headers["content-type"];
  }
  await apply(file);
  expect(await sentType()).toMatch(/^application\/json/);
  await weir(`update ${name} --format structured`);
  expect(await apply(file)).toMatchObject(NOTHING);
  expect(await sentType()).toMatch(/^application\/cloudevents\+json/);
});

test("an exported file changes nothing, and recreates the subscriptions", async () => {
  const { certificate: cert, key } = createCertificate();
  await using receiver = await startReceiver();
  const url = `https://${new URL(receiver.url).host}`;
  const values = {
    full: {
      url: `${url}/s3cret`,
      secretUrl: true,
      headers: { "X-Key": "s3cret" },
      format: 5,
      template: '{\n  "text": "${type}" \n}\n',
      oauth: { tokenUrl: `${url}/token`, clientId: "007", clientSecret: "s3cret" },
      tls: { ca: cert, clientCertificate: cert, clientKey: key },
    },
    unmarked: { url: `${url}/?token=s3cret`, signature: 2, tls: { ca: cert } },
  } as const;
  for (const [subscriptionId, value] of Object.entries(values)) {
    const subscription = { description: "no\u009b", destination: { case: "webhook", value } } as const;
    await client.subscriptions.createSubscription({ subscriptionId, subscription });
  }
  await client.subscriptions.createSubscription({
    subscriptionId: "1e3",
    subscription: { ordered: true, destination: { case: "pull", value: { coalesce: true } } },
  });
  const { stdout: exported } = await weir("export");
  expect(exported).not.toContain("\u009b");
  expect((await weir("export --json")).stdout.split("\n")).toHaveLength(4);
  expect(await apply(exported, {}, "--prune")).toMatchObject(NOTHING);

  expect((await apply("subscriptions: {}", {}, "--prune --yes --json")).stdout.split("\n")).toHaveLength(4);
  const variables = {
    SUBSCRIPTION_FULL_URL: values.full.url,
    SUBSCRIPTION_FULL_X_KEY: "s3cret",
    SUBSCRIPTION_FULL_CLIENT_SECRET: "s3cret",
    SUBSCRIPTION_FULL_CLIENT_KEY: key,
    SUBSCRIPTION_FULL_SECRET: SECRET,
    SUBSCRIPTION_UNMARKED_URL: values.unmarked.url,
  };
  expect(exported.match(/(?<=env: )\w+/g)!.toSorted()).toEqual(Object.keys(variables).toSorted());
  expect(await apply(exported, variables, "--yes --json")).toMatchObject({ code: 0 });
  expect((await weir("export")).stdout).toBe(exported);
  expect(await apply(exported, variables)).toMatchObject(NOTHING);
  await apply("subscriptions: {}", {}, "--prune --yes");
});

test("export updates a file in place, and keeps its comments and variables", async () => {
  const hook = "hook:\n        # Ask billing.\n        webhook:\n          url: {env: MY_URL}";
  await apply(fileOf("kept", hook, "gone: {pull: {}}"), { MY_URL: "http://127.0.0.1:1/s3cret" });
  await weir("delete gone --tenant kept --yes");
  await weir("create added --tenant kept --pull");
  expect((await weir("export FILE")).stdout).toMatch(/^Kept \S+gone, .*\n2 subscriptions, .* written\.\n$/);
  expect((await weir("export FILE --prune")).stdout).toMatch(/^Removed \S+gone\n/);
  expect((await weir("export FILE")).stdout).toContain("unchanged");
  const text = readFileSync(FILE, "utf8");
  expect(text).toMatch(/^tenants:.*# Ask billing\..*url: {env: MY_URL}.*added:.*delays: \[5s, /s);
  expect(text).not.toMatch(/gone|s3cret|SUBSCRIPTION_/);
  expect(await weir("apply FILE")).toMatchObject(NOTHING);
});

test("export keeps the merges of a file, and writes what differs beside them", async () => {
  const shared = "x-base: &base {description: Shared, filter: id = a, ordered: false}\n";
  const entries = ["same", "changed", "cleared"].map((id) => `${id}: {<<: *base, pull: {}}`);
  await apply(`${shared}${fileOf("merged", ...entries)}---\n`);
  await weir("update changed --tenant merged --description Own");
  await weir("update cleared --tenant merged --description=");
  await weir("export FILE");
  expect(readFileSync(FILE, "utf8").replace(/\s+/g, " ")).toMatch(
    /same: { ?<<: \*base, (?!.*Shared).*changed: { ?<<: \*base, .*description: Own.*cleared: { ?pull: .*--- $/,
  );
  expect(await weir("apply FILE")).toMatchObject(NOTHING);
  expect((await weir("export FILE")).stdout).toContain("unchanged");
});

test("every problem is found before anything changes", async () => {
  const url = "url: 'http://127.0.0.1:1'";
  const template = `template: '"a"'`;
  await apply(
    fileOf(
      "fixed",
      "a: {pull: {}}",
      "b: {pull: {}, ordered: true}",
      `c: {webhook: {${url}, signature: ed25519}}`,
      "d: {pull: {}}",
      `e: {webhook: {${url}, format: template, ${template}}}`,
    ),
  );
  const before = await stored("fixed");
  const { code, stderr } = await apply(
    fileOf(
      "fixed",
      "new: {pull: {}}",
      `a: {webhook: {${url}}}`,
      "b: {pull: {}}",
      `c: {webhook: {${url}}}`,
      "d: {pull: {lease: 2h}}",
      `e: {webhook: {${url}, ${template}}}`,
      "Bad_Id: {pull: {}, filter: 'type ='}",
    ),
  );
  expect(code).toBe(2);
  expect(stderr.replaceAll("tenants.fixed.subscriptions.", "").match(/line \d+: .*/g)).toEqual(
    [
      /^line 5: a\.webhook: This cannot be changed, .* has the destination pull\. .* a new id/,
      /^line 6: b\.ordered: This cannot be changed, .* has true/,
      /^line 7: c\.webhook\.signature: This cannot be changed, .* has "ed25519"/,
      /^line 8: d\.pull\.lease: Must be from/,
      /^line 9: e\.webhook\.template: This has no effect/,
      /^line 10: Bad_Id: Use 1 to 63/,
      /^line 10: Bad_Id\.filter: /,
    ].map((pattern) => expect.stringMatching(pattern) as string),
  );
  expect((await stored("fixed")).map(({ etag }) => etag)).toEqual(before.map(({ etag }) => etag));
});

test("--prune stays within the file's owners, skips weir listen's, and says what it cancels", async () => {
  const own = await fixture.pull();
  await own.publish("one", "two");
  await apply(fileOf("named", "a: {pull: {}}", "b: {pull: {}}"));
  await apply(fileOf("unnamed", "a: {pull: {}}"));
  await using listener = await createTemporarySubscription(client, "tenants/named", "");

  const file = fileOf("named", "a: {pull: {}}");
  expect((await apply(file)).stdout).toContain("Keeping 1 other subscription.");
  expect((await apply(file, {}, "--prune --yes")).stdout).toMatch(
    /^Deleted tenants\/named\/subscriptions\/b\..*\n$/,
  );
  expect(await idsOf("named")).toEqual(["a", listener.name.split("/").at(-1)]);
  expect(await idsOf("unnamed")).toEqual(["a"]);
  expect((await weir("export --tenant named")).stdout).not.toContain("listen");
  expect((await apply("subscriptions: {}", {}, "--prune --dry-run")).stdout).toContain(
    `Delete ${own.name}. Unfinished or failed deliveries to drop: 2.\n`,
  );
});

test("--prune keeps the receivers of alerts, which a file can still change and a command can delete", async () => {
  await using receiver = await startReceiver();
  const env = { WEIR_URL: fixture.weir.baseUrl, WEIR_TOKEN: token };
  for (const id of ["alerts", "pager"]) await runWithEnv(env, ["alerts", "add", receiver.url, "--id", id]);
  await weir("update alerts --filter type=weir.problem.opened");
  await weir("create alertsish --pull");
  const ownIds = async () =>
    (await client.subscriptions.listSubscriptions({})).subscriptions.map(({ name }) => name.split("/")[1]);

  const kept = /^Keeping subscriptions\/alerts, .*alerts.*\nKeeping subscriptions\/pager, /m;
  expect((await apply("subscriptions: {}", {}, "--prune --dry-run --json")).stderr).toMatch(kept);
  expect((await apply("subscriptions: {}", {}, "--prune --yes")).stderr).toMatch(kept);
  expect(await ownIds()).toEqual(["alerts", "pager"]);

  const declared = (await weir("export")).stdout.replace("Alerts about Weir itself", "Mine");
  expect((await apply(declared, {}, "--prune --yes")).stdout).toBe("Changed subscriptions/alerts\n");
  for (const id of ["alerts", "pager"]) await weir(`delete ${id} --yes`);
  expect(await ownIds()).toEqual([]);

  await apply(fileOf("alerting", "alerts: {pull: {}}"));
  await apply(fileOf("alerting"), {}, "--prune --yes");
  expect(await idsOf("alerting")).toEqual([]);
});

test("a token that may only read exports variables for URLs, and no apply stores a shortened one", async () => {
  const origin = "http://127.0.0.1:1";
  const oauth = `{token_url: '${origin}/token', client_id: weir, client_secret: {env: CLIENT}}`;
  const original = fileOf("reader", `hook: {webhook: {url: '${origin}/ping/5f0c', oauth: ${oauth}}}`);
  await apply(original, { CLIENT: "s3cret" });
  const asReader = { WEIR_TOKEN: await fixture.weir.token({ scope: "subscriptions.read events.read" }) };
  expect((await weir("get hook --tenant reader", asReader)).stdout).toMatch(
    /Webhook +http:\/\/127\.0\.0\.1:1 +\(.*subscriptions\.write\)/,
  );

  expect(await apply(original, asReader)).toMatchObject({
    stdout: "",
    stderr: expect.stringContaining("subscriptions.write"),
  });

  expect((await weir("export FILE", asReader)).stderr).toMatch(/2 URLs.*subscriptions\.write/);
  const exported = readFileSync(FILE, "utf8");
  expect(exported).not.toContain(origin);
  expect(await apply(exported, {}, "--dry-run")).toMatchObject({
    ...NOTHING,
    stderr: expect.stringMatching(/webhook\.url: .*SUBSCRIPTION_READER_HOOK_URL.*not compared/),
  });
  expect(await apply(exported, { SUBSCRIPTION_READER_HOOK_URL: `${origin}/ping/5f0c` })).toMatchObject(
    NOTHING,
  );
  expect(await apply(exported.replace("reader:", "elsewhere:"))).toMatchObject({
    code: 2,
    stderr: expect.stringMatching(/webhook\.url: .*Its value is needed/),
  });
});

test("a dry run with a token that may only read compares what it can, and names the rest", async () => {
  const hook = (origin: string, more = "") =>
    `hook: {webhook: {url: '${origin}/ping/5f0c', headers: {X-Key: {env: KEY}${more}}}}`;
  const jobs = "jobs: {pull: {}, filter: 'type = a', retry: {max_age: 1h}}";
  await apply(fileOf("drift", hook("http://127.0.0.1:1"), jobs), { KEY: "s3cret" });
  const asReader = { WEIR_TOKEN: await fixture.weir.token({ scope: "subscriptions.read" }) };

  const exported = (await weir("export --tenant drift", asReader)).stdout;
  const same = await apply(exported, asReader, "--prune --dry-run");
  expect(same).toMatchObject({ code: 0, stdout: "No difference in what could be compared.\n" });
  expect(same.stderr.trimEnd().split("\n")).toEqual([
    expect.stringContaining("subscriptions.write"),
    "Not compared in tenants/drift/subscriptions/hook: webhook.url, webhook.headers.X-Key",
  ]);

  const moved = hook("http://127.0.0.1:2", ", X-New: {env: KEY}");
  const drifted = fileOf("drift", moved, "jobs: {pull: {}, retry: {max_age: 2h}}", "added: {pull: {}}");
  const withKey = { ...asReader, KEY: "s3cret" };
  const { code, stdout } = await apply(drifted, withKey, "--dry-run");
  expect(code).toBe(0);
  expect(
    stdout
      .split("\n")
      .filter((line) => /^(\w|  [-+~])/.test(line))
      .toSorted(),
  ).toEqual(
    [
      "Change tenants/drift/subscriptions/hook",
      '  - webhook.url: "http://127.0.0.1:1"',
      '  + webhook.url: "http://127.0.0.1:2/ping/5f0c"',
      "  + webhook.headers.X-New: (secret)",
      "Change tenants/drift/subscriptions/jobs",
      '  - filter: "type = a"',
      '  - retry.max_age: "1h"',
      '  + retry.max_age: "2h"',
      "Create tenants/drift/subscriptions/added",
    ].toSorted(),
  );
  expect((await apply(drifted, withKey, "--dry-run --json")).stdout).toSatisfy(
    (json: string) => json.includes("subscriptions/added") && !json.includes("s3cret"),
  );
  expect((await apply(fileOf("drift", jobs), asReader, "--prune --dry-run")).stdout).toMatch(
    /^Delete tenants\/drift\/subscriptions\/hook\. .*\n$/,
  );
});

test("a filter's list is no drift for a token that may only read, and an export keeps it", async () => {
  const file = fileOf("lists", "jobs: {pull: {}, filter: 'type IN (a, b)'}");
  await apply(file);
  const asReader = { WEIR_TOKEN: await fixture.weir.token({ scope: "subscriptions.read" }) };
  expect((await apply(file, asReader, "--dry-run")).stdout).toContain("No difference");
  await weir("export FILE");
  expect(readFileSync(FILE, "utf8")).toContain("type IN (a, b)");
  expect((await apply(file.replace("b)", "c)"), asReader, "--dry-run")).stdout).toContain("+ filter");
  await weir("export FILE");
  expect(readFileSync(FILE, "utf8")).toContain("(type = a OR type = b)");
});

test("--prune keeps the endpoints that a tenant made, unless that tenant runs it", async () => {
  const { tenants } = createWeirClient({ baseUrl: fixture.weir.baseUrl, token });
  const asTenant = { WEIR_TOKEN: (await tenants.createTenantToken({ parent: "tenants/own" })).secret };
  await apply(fileOf("own", "ours: {pull: {}}"));
  await weir("create theirs --pull", asTenant);
  await weir("update theirs --tenant own --description Edited");
  expect((await apply(fileOf("own"), {}, "--prune --yes")).stderr).toContain(
    "Keeping tenants/own/subscriptions/theirs",
  );
  expect(await idsOf("own")).toEqual(["theirs"]);
  await apply(fileOf("own"), asTenant, "--prune --yes");
  expect(await idsOf("own")).toEqual([]);
});

test.each([
  ["update", ["b: {pull: {}, description: Mine}"]],
  ["delete", []],
])("a concurrent edit stops the %s, and the command says what was applied", async (action, rest) => {
  const tenant = `race-${action}`;
  const name = (id: string): string => `tenants/${tenant}/subscriptions/${id}`;
  await apply(fileOf(tenant, "b: {pull: {}}", "c: {pull: {}}"));
  // The handshake of the first change comes after the plan and before the second change.
  await using receiver = await startReceiver(async (_, response) => {
    await client.subscriptions.updateSubscription({
      subscription: { name: name("b"), description: "Theirs" },
    });
    response.setHeader("webhook-allowed-origin", "*");
    return 200;
  });
  const file = fileOf(tenant, `a: {webhook: {url: '${receiver.url}', handshake: true}}`, ...rest);
  expect(await apply(file, {}, "--prune --yes")).toMatchObject({
    code: 1,
    stderr: expect.stringContaining(
      `  Applied: create ${name("a")}\n  Not applied: ${action} ${name("b")}\n  Not applied: delete ${name("c")}\n`,
    ),
  });
  expect((await stored(tenant)).map(({ description }) => description)).toEqual(["", "Theirs", ""]);
});

test("a change whose response is lost is reported as unknown, and the next run continues", async () => {
  const file = fileOf("lost", "a: {pull: {}}", "b: {pull: {}}");
  let creations = 0;
  await using proxy = await startReceiver(async ({ path, body }, response) => {
    const headers = { authorization: `Bearer ${token}`, "content-type": "application/proto" };
    const answer = await fetch(fixture.weir.baseUrl + path, {
      method: "POST",
      headers,
      body: new Uint8Array(body),
    });
    // The first two only validate.
    if (path.endsWith("/CreateSubscription") && (creations += 1) === 3) response.destroy();
    else response.writeHead(200, { "content-type": "application/proto" }).end(await answer.bytes());
  });
  expect(await apply(file, { WEIR_URL: new URL(proxy.url).origin })).toMatchObject({
    code: 3,
    stderr: expect.stringMatching(/May have been applied: create \S+a\n {2}Not applied: create \S+b\n/),
  });
  expect((await apply(file)).stdout).toBe("Created tenants/lost/subscriptions/b\n");
});

test("with a tenant's token, it waits at the rate limit", async () => {
  const { tenants } = createWeirClient({ baseUrl: fixture.weir.baseUrl, token });
  await tenants.updateTenant({ tenant: { name: "tenants/busy", limits: { requestsPerSecond: 10 } } });
  const { secret } = await tenants.createTenantToken({ parent: "tenants/busy" });
  // The burst pays for ten calls.
  const file = fileOf("busy", ...Array.from({ length: 11 }, (_, index) => `s${index}: {pull: {}}`));
  expect(await apply(file, { WEIR_TOKEN: secret }, "--dry-run")).toMatchObject({ code: 0, stderr: "" });
});

test("a tenant's token manages its own, and its export names the tenant", async () => {
  const env = { WEIR_URL: fixture.weir.baseUrl, WEIR_TOKEN: token };
  const { stdout } = await runWithEnv(env, ["tenants", "token", "self"]);
  const asTenant = { WEIR_TOKEN: stdout.trim() };
  const file = "subscriptions:\n  a: {pull: {}}\n";
  expect((await apply(file, asTenant)).stdout).toBe("Created tenants/self/subscriptions/a\n");
  expect(await apply(file + fileOf("self"), asTenant, "--prune --yes")).toMatchObject({ code: 2 });
  const { stdout: exported } = await weir("export", asTenant);
  expect(exported).toMatch(/^tenants:\n {2}self:\n/);
  expect(await apply(exported, asTenant)).toMatchObject(NOTHING);
});

test("a maximum age is set by a file or an option, exported and removed", async () => {
  const name = "tenants/age/subscriptions/codes";
  expect(await apply(fileOf("age", "codes: {pull: {}, retry: {max_age: 15m}}"))).toMatchObject({ code: 0 });
  expect((await weir(`get ${name}`)).stdout).toMatch(/Maximum age:? +15m\n/);
  expect((await weir(`update ${name} --max-age 31d`)).stderr).toContain(
    "1 second to 30 days, but is 31 days",
  );
  await weir(`update ${name} --max-age 2d`);
  expect((await weir("export --tenant age")).stdout).toContain("max_age: 2d");
  expect(await weir(`update ${name} --max-age 0`)).toMatchObject({ code: 0 });
  expect((await stored("age"))[0]!.retry!.maxAge).toBeUndefined();
});

test("another filter says how to cancel the rest of a backlog, in a command that a shell reads back", async () => {
  const queue = await fixture.pull();
  const narrow = (id: string) => weir(`update ${queue.name} --filter source="${queue.source}"\tid!=${id}`);
  expect((await narrow("x")).stderr).toBe("");
  await queue.publish("a");
  expect((await narrow("y")).stderr).toMatch(/The backlog stays.* If the new filter excludes/);
  expect((await narrow("y")).stderr).toBe("");

  const file = (filter: string) =>
    `subscriptions: {${queue.name.split("/")[1]}: {pull: {}, filter: ${filter}}}`;
  const filter = 'subject = "it\'s $HOME `id`" OR id = b';
  const [, command] = /run:\n +weir (.*)\n/.exec((await apply(file(JSON.stringify(filter)))).stderr)!;
  const words = execFileSync("sh", ["-c", `printf '%s\\n' ${command}`], { encoding: "utf8" });
  expect(words).toBe(`deliveries\ncancel\n${queue.name}\n--filter\nNOT (${filter})\n`);
  expect((await apply(file("{env: FILTER}"), { FILTER: "id = s3cret" })).stderr).toContain("THE NEW FILTER");
  await client.subscriptions.deleteSubscription({ name: queue.name });
});

test("a start time counts only at creation and survives an export, and a delay can be removed", async () => {
  const file = (delay: string): string =>
    `subscriptions:\n  past: {pull: {}, filter: source = /none, start_time: now-1h${delay}}\n`;
  expect((await apply(file(", delay: 24h"))).stderr).toMatch(/\+ delay: "1d"\n {2}\+ start_time: "20/);
  const { recoveries } = await client.deliveries.listRecoveries({ parent: "subscriptions/past" });
  expect(recoveries).toMatchObject([{ catchUp: true }]);
  expect(await apply(file(", delay: 24h"))).toMatchObject(NOTHING);
  await weir("export FILE");
  expect(readFileSync(FILE, "utf8")).toContain("start_time: now-1h");
  expect((await apply(file(""))).stderr).toContain('- delay: "1d"');
  expect(await apply(file(", delay: 0"))).toMatchObject(NOTHING);
});

test("apply asks once about entries that are alike, and still finds each one that differs", async () => {
  const calls: Record<string, number> = {};
  await using proxy = createServer((incoming, outgoing) => {
    const { url = "", method, headers } = incoming;
    const name = url.split(/[/?]/)[2]!;
    calls[name] = (calls[name] ?? 0) + 1;
    incoming.pipe(
      request(fixture.weir.baseUrl + url, { method, headers }, (response) =>
        response.pipe(outgoing.writeHead(response.statusCode!, response.headers)),
      ),
    );
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  const counted = { WEIR_URL: `http://127.0.0.1:${(proxy.address() as AddressInfo).port}` };
  const entry = (n: number, pull = "{}", id = n): string =>
    `s${n}: {description: number ${n}, filter: 'type = alike.paid AND data.id = ${id}', pull: ${pull}}`;
  const plain = [0, 1, 2, 3, 4].map((n) => entry(n));
  const file = fileOf("alike", ...plain, entry(5, "{lease: 5m}"), entry(6));

  const created = await apply(file, counted);
  expect(created.stderr.match(/No public event type matches "alike.paid"/g)).toHaveLength(7);
  expect(calls).toMatchObject({ CreateSubscription: 14, ListEventTypes: 1, ExportEvents: 1 });
  expect(await apply(file, counted)).toMatchObject(NOTHING);
  expect(calls).toMatchObject({ ValidateSubscriptionUpdate: 2 });

  const changed = await apply(fileOf("alike", ...plain, entry(5), entry(6, "{}", 7)));
  expect(changed.stdout.match(/(?<=^Changed ).*/gm)).toEqual([
    "tenants/alike/subscriptions/s5",
    "tenants/alike/subscriptions/s6",
  ]);
});
