import { type MessageInitShape } from "@bufbuild/protobuf";
import { Webhook } from "standardwebhooks";
import { afterAll, beforeAll, describe, expect, it } from "vitest";

import { Provider } from "#gen/weir/v1/signature_pb.ts";
import { Signature, WebhookFormat, type WebhookSchema } from "#gen/weir/v1/subscription_pb.ts";

import { weirErrorOf } from "../../sdk/index.ts";
import {
  type DeliveryFixture,
  millis,
  startDeliveryFixture,
  type TestSubscription,
} from "../support/deliveries/fixture.ts";
import { type Receiver, startReceiver } from "../support/deliveries/receiver.ts";
import { queryOnce } from "../support/postgres/query.ts";
import { createSubscriber } from "../support/deliveries/subscriber.ts";
import { LIBRARIES } from "../support/deliveries/provider-libraries.ts";

type Init = Exclude<MessageInitShape<typeof WebhookSchema>, { $typeName: string }>;

let fixture: DeliveryFixture;
let receiver: Receiver;
beforeAll(async () => {
  fixture = await startDeliveryFixture({ env: { WEIR_TENANT_ALLOWED_NETWORKS: "127.0.0.0/8" } });
  receiver = await startReceiver();
});
afterAll(async () => {
  await receiver[Symbol.asyncDispose]();
  await fixture[Symbol.asyncDispose]();
});

const api = () => fixture.clients.subscriptions;
const create = (webhook: Init) => fixture.webhook({ url: receiver.url, ...webhook });
const signed = (provider: Provider, secret = ""): Init => ({
  extraSignature: { scheme: { provider }, secret },
});
const custom = (header: string): Init => ({
  extraSignature: { scheme: { provider: Provider.CUSTOM, header } },
});
const errorOf = (call: Promise<unknown>) => call.then(() => expect.unreachable(), weirErrorOf);
const problemsOf = async (call: Promise<unknown>) =>
  (await errorOf(call))!.violations.map(
    ({ field, description }) => `${field.replace("subscription.webhook.", "")}: ${description}`,
  );

async function update({ name }: TestSubscription, value: Init, ...paths: readonly string[]) {
  const { subscription } = await api().updateSubscription({
    subscription: { name, destination: { case: "webhook", value } },
    updateMask: { paths: paths.map((path) => `webhook.${path}`) },
  });
  return subscription!.destination.value;
}

function lastRequest(): [headers: Record<string, string>, body: string] {
  const { headers, body } = receiver.requests.at(-1)!;
  return [headers as Record<string, string>, String(body)];
}

/** Sends a test request, and returns those of the secrets with which a library accepts it. */
async function acceptedBy(library: keyof typeof LIBRARIES, { name }: TestSubscription, ...secrets: string[]) {
  await api().testSubscription({ name });
  const accepted = await Promise.all(secrets.map((secret) => LIBRARIES[library](secret, ...lastRequest())));
  return secrets.filter((_, at) => accepted[at]);
}

describe("a delivery", () => {
  it("has both signatures and the event headers, as its preview shows", async () => {
    const webhook = {
      ...signed(Provider.SLACK, "hunter2"),
      format: WebhookFormat.BINARY,
      eventHeaders: { "X-Event": "${type}", "X-Note": "${data.note}", "X-Missing": "${subject}" },
    };
    const hook = await create(webhook);
    const data = JSON.stringify({ note: "grün\r\nX-Added: 1" });
    await hook.publish({ id: "a", type: "paid", datacontenttype: "application/json", data });
    await hook.until("a", "DELIVERED");
    const [headers, body] = lastRequest();
    expect(await LIBRARIES.slack("hunter2", headers, body)).toBe(true);
    new Webhook(hook.secret).verify(body, headers);
    expect(headers).toMatchObject({ "x-event": "paid", "x-note": "gr%C3%BCn%0D%0AX-Added: 1" });
    expect(headers).not.toHaveProperty("x-missing");

    const event = `events/${encodeURIComponent(hook.source)}:a`;
    const { host: _, connection: __, "content-length": ___, ...sent } = headers;
    const hidden = Object.keys(sent).filter((name) => /^(webhook|x-slack)-/.test(name));
    expect((await api().previewWebhook({ webhook, event })).headers).toEqual({
      ...sent,
      ...Object.fromEntries(hidden.map((name) => [name, ""])),
    });
  });

  it("signs the svix-id that an event header gives, or else the webhook-id", async () => {
    const hook = await create({ ...signed(Provider.SVIX), eventHeaders: { "Svix-Id": "${subject}" } });
    for (const [id, subject] of [["a", "msg_theirs"], ["b"]]) {
      await hook.publish({ id: id!, ...(subject && { subject }) });
      await hook.until(id!, "DELIVERED");
      const [headers, body] = lastRequest();
      expect(headers["svix-id"]).toBe(subject ?? headers["webhook-id"]);
      expect(await LIBRARIES.clerk(hook.secret, headers, body)).toBe(true);
      new Webhook(hook.secret).verify(body, headers);
    }
  });
});

describe("rotation", () => {
  it("of the signing secret is followed by a signature without a secret of its own", async () => {
    const hook = await create(signed(Provider.STRIPE));
    const { secret } = await api().rotateSecret({ name: hook.name });
    expect(await acceptedBy("stripe", hook, hook.secret, secret)).toEqual([hook.secret, secret]);
    await api().rotateSecret({ name: hook.name, secret, overlap: millis(0) });
    expect(await acceptedBy("stripe", hook, hook.secret, secret)).toEqual([secret]);
  });

  it("of one secret leaves the other, and a single signature stays the old one during the overlap", async () => {
    const hook = await create(signed(Provider.GITHUB, "hunter2"));
    const { name } = hook;
    const { secret } = await api().rotateSecret({ name, overlap: millis(0) });
    expect(await api().rotateSecret({ name, extraSecret: "hunter3" })).toMatchObject({ secret: "" });
    // As `weir subscriptions apply` does with each change.
    await update(hook, signed(Provider.GITHUB, "hunter3"));
    expect(await acceptedBy("github", hook, "hunter2", "hunter3", secret)).toEqual(["hunter2"]);
    await api().rotateSecret({ name, extraSecret: "hunter3", overlap: millis(0) });
    expect(await acceptedBy("github", hook, "hunter2", "hunter3", secret)).toEqual(["hunter3"]);
    const [headers, body] = lastRequest();
    new Webhook(secret).verify(body, headers);
  });

  it("gives a signature its own secret, with an overlap", async () => {
    const hook = await create(signed(Provider.STRIPE));
    const { subscription } = await api().rotateSecret({ name: hook.name, extraSecret: "hunter2" });
    expect(subscription!.destination.value).toMatchObject({ extraSignature: { hasSecret: true } });
    expect(await acceptedBy("stripe", hook, hook.secret, "hunter2")).toEqual([hook.secret, "hunter2"]);
  });

  it("rejects an extra secret that cannot be used", async () => {
    for (const [{ name }, problem] of [
      [await create({}), "has no extra signature"],
      [await create(signed(Provider.SVIX)), "base64"],
      [await fixture.pull(), "Only a webhook"],
    ] as const)
      expect(await problemsOf(api().rotateSecret({ name, extraSecret: "hunter2!" }))).toEqual([
        expect.stringMatching(`^extra_secret: .*${problem}`),
      ]);
  });
});

it("an update keeps the secret, replaces it at once, or removes it with the signature", async () => {
  const hook = await create({
    ...signed(Provider.GITHUB, "hunter2!"),
    eventHeaders: { "X-Type": "${type}" },
  });
  expect(await update(hook, signed(Provider.STRIPE), "extra_signature")).toMatchObject({
    extraSignature: { scheme: { provider: Provider.STRIPE }, secret: "", hasSecret: true },
    eventHeaders: { "X-Type": "${type}" },
  });
  expect(await acceptedBy("stripe", hook, hook.secret, "hunter2!")).toEqual(["hunter2!"]);
  expect(await problemsOf(update(hook, signed(Provider.SVIX)))).toEqual([
    expect.stringMatching(/^extra_signature.secret: The stored secret does not fit/),
  ]);
  await update(hook, { extraSignature: { secret: "hunter3" } });
  expect(await acceptedBy("stripe", hook, "hunter2!", "hunter3")).toEqual(["hunter3"]);

  expect(await update(hook, {}, "extra_signature", "event_headers")).not.toHaveProperty("extraSignature");
  await update(hook, signed(Provider.STRIPE));
  expect(await acceptedBy("stripe", hook, hook.secret, "hunter3")).toEqual([hook.secret]);
  expect(lastRequest()[0]).not.toHaveProperty("x-type");
});

it("says what is wrong with a signature or a header", async () => {
  const oauth = { tokenUrl: receiver.url, clientId: "weir", clientSecret: "hunter2" };
  const cases: [Init, RegExp][] = [
    [signed(Provider.STANDARD), /^extra_signature.scheme.provider: Every request has this/],
    [signed(Provider.GITLAB), /^extra_signature.scheme.provider: A token is no signature/],
    [signed(Provider.SENDGRID), /^extra_signature.secret: Give a private ECDSA key/],
    [signed(Provider.SENDGRID, "hunter2"), /^extra_signature.secret: Give a private ECDSA key/],
    [signed(Provider.TOKEN), /^extra_signature.scheme.provider: A token is no signature/],
    [{ extraSignature: { secret: "hunter2" } }, /^extra_signature.scheme.provider: Choose one of: svix,/],
    [signed(Provider.SVIX, "hunter2!"), /^extra_signature.secret: .*base64/],
    [{ ...signed(Provider.SVIX), signature: Signature.ED25519 }, /^extra_signature.secret: .*Ed25519/],
    [custom(""), /^extra_signature.scheme.header: Give a header name/],
    [custom("Webhook-Signature"), /^extra_signature.scheme.header: Weir sets this header/],
    [custom("User-Agent"), /^extra_signature.scheme.header: To replace User-Agent/],
    [{ ...custom("Authorization"), oauth }, /^extra_signature.scheme.header: .* set by OAuth/],
    [{ ...signed(Provider.STRIPE), headers: { "stripe-signature": "1" } }, /scheme: .* by a custom header/],
    [{ ...signed(Provider.SVIX), headers: { "Svix-Id": "1" } }, /scheme: .* by a custom header/],
    [{ ...signed(Provider.SVIX), eventHeaders: { "Svix-Timestamp": "1" } }, /by the extra signature/],
    [{ headers: { "X-Key": "1" }, eventHeaders: { "x-key": "${id}" } }, /^event_headers.x-key: .* custom/],
    [{ eventHeaders: { a: "1", A: "2" } }, /^event_headers.a: .* by another event header/i],
    [{ eventHeaders: { "X-A": "${nothing}" } }, /^event_headers.X-A: In "\$\{nothing\}"/],
  ];
  for (const [webhook, problem] of cases)
    expect(await problemsOf(create(webhook))).toEqual([expect.stringMatching(problem)]);
  expect(await problemsOf(api().previewWebhook({ webhook: custom("Host") }))).toHaveLength(1);
});

it("a tenant's event headers have only the fields that it may see", async () => {
  const tenant = await createSubscriber(fixture);
  const webhook = { url: receiver.url, eventHeaders: { "X-By": "${principal}" } };
  await create(webhook);
  for (const call of [
    () => tenant.subscribe({ destination: { case: "webhook", value: webhook } }),
    () => tenant.subscriptions.previewWebhook({ webhook }),
  ])
    expect(await problemsOf(call())).toEqual([expect.stringContaining("event_headers.X-By")]);
});

it("none of the secrets above is in a response, an audit entry, the log or a table", async () => {
  const seen = [
    await fixture.clients.audit.listAuditEntries({ pageSize: 200 }),
    await api().listSubscriptions({}),
    fixture.weir.log(),
    await queryOnce(
      fixture.weir.databaseUrl,
      "select s::text, encode(secrets, 'escape') from delivery.subscription as s",
    ),
  ];
  const text = JSON.stringify(seen, (_, value) => (typeof value === "bigint" ? String(value) : value));
  expect(text).toContain("PROVIDER_GITHUB");
  expect(text.match(/.{0,40}hunter\d/g)).toBeNull();
});
