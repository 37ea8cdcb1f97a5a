import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";

import { Stage } from "#gen/weir/v1/event_pb.ts";
import { Provider } from "#gen/weir/v1/signature_pb.ts";

import { type DeliveryFixture, startDeliveryFixture } from "../support/deliveries/fixture.ts";
import { type Receiver, startReceiver } from "../support/deliveries/receiver.ts";
import { LIBRARIES } from "../support/deliveries/provider-libraries.ts";
import { type Run, runWithEnv, startCommand } from "../support/cli/command.ts";
import { createClients } from "../support/server/clients.ts";
import { sketch, toMessage } from "../support/server/events.ts";

let fixture: DeliveryFixture;
let env: Record<string, string>;
beforeAll(async () => {
  fixture = await startDeliveryFixture({ serve: true, env: { WEIR_TENANT_ALLOWED_NETWORKS: "127.0.0.0/8" } });
  env = {
    WEIR_URL: fixture.weir.baseUrl,
    WEIR_TOKEN: await fixture.weir.token(),
    OLD: "hunter2",
    NEW: "hunter3",
  };
}, 60_000);
afterAll(() => fixture[Symbol.asyncDispose]());

/** Runs a command, and checks that it prints no extra secret. */
async function weir(words: string, ...args: readonly string[]): Promise<Run> {
  const run = await runWithEnv(env, [...words.split(" "), ...args]);
  expect(run.stdout + run.stderr).not.toContain("hunter");
  return run;
}

function lastRequest({ requests }: Receiver): [headers: Record<string, string>, body: string] {
  return [requests.at(-1)!.headers as Record<string, string>, String(requests.at(-1)!.body)];
}

test("weir subscriptions sets, changes, rotates and removes an extra signature and event headers", async () => {
  await using receiver = await startReceiver();
  const created = await weir(
    `subscriptions create acme --webhook ${receiver.url} --filter source=/none --extra-secret-env OLD`,
    ..."--extra-signature custom --signature-header X-Sig --signature-hash sha1 --signature-encoding base64".split(
      " ",
    ),
    ..."--signed-text ${timestamp}.${body} --timestamp-header X-Time --signature-value v=${signature}".split(
      " ",
    ),
    ..."--event-header X-Type=${type} --event-header X-Id=${id} --event-header X-Old=1".split(" "),
  );
  expect(created.stdout).toContain(
    'custom, X-Sig: v=${signature}, sha1 of "${timestamp}.${body}" in base64, timestamp in X-Time, with its own secret',
  );
  expect(await weir("subscriptions update acme --signature-hash sha512")).toMatchObject({
    code: 2,
    stderr: expect.stringContaining("--signature-hash needs --extra-signature custom") as string,
  });

  await weir(
    "subscriptions update acme --extra-signature github --event-header x-id=7 --remove-event-header x-old",
  );
  expect((await weir("subscriptions rotate-secret acme")).stderr).toContain("keeps its own secret");
  await weir("subscriptions rotate-secret acme --extra-secret-env NEW --overlap 0");
  await weir("subscriptions test acme");
  const [headers, body] = lastRequest(receiver);
  expect(await LIBRARIES.github("hunter3", headers, body)).toBe(true);
  expect(["x-type", "x-id", "x-old"].map((name) => headers[name])).toEqual([
    "weir.subscription.test",
    "7",
    undefined,
  ]);

  const removed = await weir("subscriptions update acme --remove-extra-signature");
  expect(removed.stdout).toMatch(/^Event header +X-Type: \$\{type\}$/m);
  expect(removed.stdout).not.toContain("Extra signature");
});

test("a subscription file has them, and names a variable only for a secret of the signature's own", async () => {
  const folder = mkdtempSync(join(tmpdir(), "weir-signature-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const file = join(folder, "subscriptions.yaml");
  const flags = "--tenant file --webhook http://127.0.0.1:1/ --event-header X-Type=${type} --extra-signature";
  await weir(`subscriptions create own ${flags} custom --signature-header X-Sig --extra-secret-env OLD`);
  await weir(`subscriptions create shared ${flags} svix`);
  await weir("subscriptions export --tenant file", file);
  const text = readFileSync(file, "utf8");
  expect(text.match(/SUBSCRIPTION_\w+/g)).toEqual([
    "SUBSCRIPTION_FILE_OWN_EXTRA_SIGNATURE_SECRET",
    "SUBSCRIPTION_FILE_OWN_SECRET",
    "SUBSCRIPTION_FILE_SHARED_SECRET",
  ]);
  const apply = (changed: string) => {
    writeFileSync(file, changed);
    return weir("subscriptions apply --yes", file);
  };
  expect((await apply(text)).stdout).toMatch(/^Nothing to change/);
  expect((await apply(text.replace("provider: svix", "provider: stripe"))).stderr).toContain(
    '+ webhook.extra_signature.scheme.provider: "stripe"',
  );
  const withoutSecret = text.replace(/ *secret:[\s{]*env: \w+EXTRA_SIGNATURE_SECRET.*\n/, "");
  expect((await apply(withoutSecret)).stderr).toContain("Weir has this secret, and would keep it");
});

test("weir listen sends what the webhook sends", async () => {
  await using remote = await startReceiver();
  await using local = await startReceiver();
  const hook = await fixture.webhook({
    url: remote.url,
    extraSignature: { scheme: { provider: Provider.GITHUB }, secret: "hunter2" },
    eventHeaders: { "X-GitHub-Event": "${subject}" },
  });
  const flags = "--extra-signature github --extra-secret-env OLD --event-header X-GitHub-Event=${subject}";
  const running = startCommand(
    ["listen", `source = "${hook.source}"`, "--forward-to", local.url, ...flags.split(" ")],
    { cwd: tmpdir(), env },
  );
  onTestFinished(async () => {
    running.kill("SIGINT");
    await running.ended;
  });
  const listeners = async () =>
    (await fixture.clients.subscriptions.listSubscriptions({ query: "listen-" })).subscriptions;
  await expect.poll(listeners, { timeout: 30_000 }).toHaveLength(1);
  await hook.publish({ id: "a", subject: "grün" });
  await hook.until("a", "DELIVERED");
  await expect.poll(() => local.requests).toHaveLength(1);
  expect(lastRequest(local)[0]).toMatchObject({
    "x-github-event": "gr%C3%BCn",
    "x-hub-signature-256": lastRequest(remote)[0]["x-hub-signature-256"]!,
  });
}, 60_000);

test("weir listen signs a publisher's event as a provider's only if the filter names the publisher", async () => {
  const principal = "shop";
  const { ingest } = createClients(fixture.weir.baseUrl, await fixture.weir.token({ sub: principal }));
  await using wary = await startReceiver();
  await using trusting = await startReceiver();
  const listen = (filter: string, { url }: Receiver) => {
    const flags = "--extra-signature github --extra-secret-env OLD".split(" ");
    const running = startCommand(["listen", filter, "--forward-to", url, ...flags], { cwd: tmpdir(), env });
    onTestFinished(async () => {
      running.kill("SIGINT");
      await running.ended;
    });
    return running;
  };
  const running = listen('type = "push"', wary);
  listen(`type = "push" AND principal = "${principal}"`, trusting);
  const listeners = async () =>
    (await fixture.clients.subscriptions.listSubscriptions({ query: "listen-" })).subscriptions;
  await expect.poll(listeners, { timeout: 30_000 }).toHaveLength(2);

  for (const source of ["/sources/github", "/shop"])
    await ingest.createEvent({ event: toMessage(sketch({ source, type: "push" })), waitFor: Stage.STORED });
  const sourcesAt = ({ requests }: Receiver) =>
    requests.map(({ body }) => (JSON.parse(String(body)) as { source: string }).source);
  await expect.poll(() => sourcesAt(trusting)).toEqual(["/sources/github", "/shop"]);
  await expect.poll(() => sourcesAt(wary)).toContain("/shop");
  expect(sourcesAt(wary)).toEqual(["/shop"]);
  running.kill("SIGINT");
  expect((await running.ended).stdout).toContain("is not from that webhook source");
}, 60_000);

test.each([
  ["--extra-secret-env OLD", "needs --extra-signature"],
  ["--extra-signature custom", "Give a header name"],
  ["--extra-signature svix --extra-secret-env WEIR_URL", "base64"],
  ["--extra-signature stripe --header Stripe-Signature:1", "already set by a custom header"],
  ["--event-header X-Type=", "single quotes"],
  ["--event-header X-Type=${nothing}", "X-Type"],
])("weir listen rejects %s", async (flags, problem) => {
  expect(await weir(`listen --forward-to 127.0.0.1:1 ${flags}`)).toMatchObject({
    code: 2,
    stderr: expect.stringContaining(problem) as string,
  });
});
