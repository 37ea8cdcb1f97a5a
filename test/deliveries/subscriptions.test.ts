import { createPublicKey, verify } from "node:crypto";
import { readFileSync } from "node:fs";
import { timestampMs } from "@bufbuild/protobuf/wkt";
import { Webhook } from "standardwebhooks";
import { Webhook as SvixWebhook } from "svix";
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from "vitest";

import { DEFAULT_RETRY_DELAYS_MS } from "#core/subscriptions/subscription.ts";
import { AttemptOutcome, RecoveryMode } from "#gen/weir/v1/delivery_pb.ts";
import { Signature, WebhookFormat } from "#gen/weir/v1/subscription_pb.ts";
import { confirmRule } from "#postgres/retention/confirmed-rule.ts";

import { weirErrorOf } from "../../sdk/rpc/error.ts";
import { queryOnce } from "../support/postgres/query.ts";
import { openDatabase } from "../support/postgres/fixture.ts";
import { createClients } from "../support/server/clients.ts";
import { type DeliveryFixture, millis, startDeliveryFixture } from "../support/deliveries/fixture.ts";
import { type Received, startReceiver } from "../support/deliveries/receiver.ts";

let fixture: DeliveryFixture;
let workerLog: string;
beforeAll(async () => {
  fixture = await startDeliveryFixture({ workers: false });
  workerLog = (await fixture.weir.startWorker({ WEIR_LOG_LEVEL: "debug" })).logFile;
});
afterAll(() => fixture[Symbol.asyncDispose]());

const api = () => fixture.clients.subscriptions;
const errorOf = (call: Promise<unknown>) => call.then(() => expect.unreachable(), weirErrorOf);
const fieldsOf = async (call: Promise<unknown>) =>
  (await errorOf(call))!.violations.map(({ field }) => field);
const webhook = (value: object) => ({ destination: { case: "webhook", value } }) as const;

function verifies(secret: string, { body, headers }: Received): boolean {
  const results = [Webhook, SvixWebhook].map((Verifier) => {
    try {
      new Verifier(secret).verify(body, headers as Record<string, string>);
      return true;
    } catch {
      return false;
    }
  });
  expect(results[0]).toBe(results[1]);
  return results[0]!;
}

describe("signatures", () => {
  it(
    "verify with standardwebhooks and svix, under both secrets during a rotation",
    { tags: "slow" },
    async () => {
      await using receiver = await startReceiver();
      const hook = await fixture.webhook({ url: receiver.url });
      const deliver = async (id: string) => {
        await hook.publish(id);
        await hook.until(id, "DELIVERED");
        return receiver.requests.at(-1)!;
      };
      const first = await deliver("a");
      const sentAt = Date.now();
      const { secret: second, oldKeyExpireTime } = await api().rotateSecret({ name: hook.name });
      // By default, the old secret stays valid for 24 hours.
      const rotatedAt = timestampMs(oldKeyExpireTime!) - 24 * 3_600_000;
      expect(rotatedAt).toBeGreaterThanOrEqual(sentAt);
      expect(rotatedAt).toBeLessThanOrEqual(Date.now());
      const during = await deliver("b");
      const { secret: third } = await api().rotateSecret({ name: hook.name, overlap: millis(0) });
      const after = await deliver("c");

      const results = [first, during, after].map((request) =>
        [hook.secret, second, third].map((secret) => verifies(secret, request)),
      );
      expect(results).toEqual([
        [true, false, false],
        [true, true, false],
        [false, false, true],
      ]);
    },
  );

  it("verify with the Ed25519 public key, and the private key is never returned", async () => {
    await using receiver = await startReceiver();
    const hook = await fixture.webhook({ url: receiver.url, signature: Signature.ED25519 });
    expect((await api().testSubscription({ name: hook.name })).attempt).toMatchObject({
      outcome: AttemptOutcome.SUCCEEDED,
    });

    const { publicKey } = (await api().getSubscription({ name: hook.name })).subscription!.destination
      .value as { publicKey: string };
    const x = Buffer.from(publicKey.replace("whpk_", ""), "base64").toString("base64url");
    const key = createPublicKey({ format: "jwk", key: { kty: "OKP", crv: "Ed25519", x } });
    const { headers, body } = receiver.requests[0]!;
    const [version, signature] = String(headers["webhook-signature"]).split(",");
    const signed = Buffer.from(
      `${String(headers["webhook-id"])}.${String(headers["webhook-timestamp"])}.${String(body)}`,
    );
    expect([hook.secret, version, verify(null, signed, key, Buffer.from(signature!, "base64"))]).toEqual([
      "",
      "v1a",
      true,
    ]);
  });
});

describe("formats", () => {
  const event = { id: "a", subject: 'é "x": %', datacontenttype: "text/plain", data: "plain\r\ntext" };

  it("binary has the payload as its body and encodes the attributes", async () => {
    await using receiver = await startReceiver();
    const hook = await fixture.webhook({ url: receiver.url, format: WebhookFormat.BINARY });
    await hook.publish(event);
    await hook.until("a", "DELIVERED");
    const { headers, body } = receiver.requests[0]!;
    expect(headers).toMatchObject({ "content-type": "text/plain", "ce-subject": "%C3%A9%20%22x%22:%20%25" });
    expect(String(body)).toBe(event.data);
  });

  it("thin has no payload", async () => {
    await using receiver = await startReceiver();
    const hook = await fixture.webhook({ url: receiver.url, format: WebhookFormat.THIN });
    await hook.publish(event);
    await hook.until("a", "DELIVERED");
    const sent = JSON.parse(String(receiver.requests[0]!.body));
    expect([sent.subject, sent.data, sent.data_base64]).toEqual([event.subject, undefined, undefined]);
  });
});

describe("creating a subscription", () => {
  it("names every bad field", async () => {
    const subscription = {
      filter: "time > now-1h",
      retry: { delays: [millis(-1_000)], retryStatuses: [410] },
      ...webhook({
        url: "https://[::1]/",
        headers: { Host: "a", "X-A": "b\r\nc" },
        timeout: millis(61_000),
        maxInFlight: -1,
      }),
    };
    expect(
      (
        await fieldsOf(api().createSubscription({ subscriptionId: "Bad_", subscription, validateOnly: true }))
      ).toSorted(),
    ).toEqual([
      ..."filter retry.delays[0] retry.retry_statuses[0] webhook.headers.Host webhook.headers.X-A webhook.max_in_flight webhook.timeout webhook.url"
        .split(" ")
        .map((field) => `subscription.${field}`),
      "subscription_id",
    ]);
  });

  it("needs events.read, rejects a used id, and creates nothing with validate_only", async () => {
    const request = {
      subscriptionId: "once",
      subscription: { filter: "id = none", destination: { case: "pull", value: {} } },
    } as const;
    const limited = createClients(
      fixture.weir.baseUrl,
      await fixture.weir.token({ scope: "subscriptions.write" }),
    );
    expect(await errorOf(limited.subscriptions.createSubscription(request))).toMatchObject({
      reason: "SCOPE_MISSING",
    });
    await api().createSubscription({ ...request, validateOnly: true });
    await api().createSubscription(request);
    expect(await errorOf(api().createSubscription(request))).toMatchObject({ reason: "SUBSCRIPTION_EXISTS" });
    expect(
      (await limited.subscriptions.getSubscription({ name: "subscriptions/once" })).subscription!.retry!
        .delays,
    ).toHaveLength(DEFAULT_RETRY_DELAYS_MS.length);
  });

  it("takes only WebHook-Allowed-Origin as consent", async () => {
    await using receiver = await startReceiver();
    expect(await errorOf(fixture.webhook({ url: receiver.url, handshake: true }))).toMatchObject({
      reason: "HANDSHAKE_FAILED",
    });
    receiver.respond = ({ headers }, response) =>
      void response
        .writeHead(200, {
          "WebHook-Allowed-Origin": headers["webhook-request-origin"]!,
          "WebHook-Allowed-Rate": "120",
        })
        .end();
    await fixture.webhook({ url: receiver.url, handshake: true });
    expect(receiver.requests.map(({ method }) => method)).toEqual(["OPTIONS", "OPTIONS"]);
  });
});

describe("updating a subscription", () => {
  it("sends the next attempt to the new path, with the header values that were left empty", async () => {
    await using receiver = await startReceiver(({ path }) => (path === "/hook" ? 500 : 200));
    const hook = await fixture.webhook(
      { url: receiver.url, headers: { "X-Key": "kept" } },
      { retry: { delays: [millis(3_600_000)] } },
    );
    await hook.publish("a");
    const { name } = await hook.until("a", "RETRYING");

    const subscription = (await api().getSubscription({ name: hook.name })).subscription!;
    Object.assign(subscription.destination.value!, { url: `${receiver.url}/v2` });
    await api().updateSubscription({ subscription, updateMask: { paths: ["*"] } });
    await fixture.clients.deliveries.retryDelivery({ name });
    await hook.until("a", "DELIVERED");
    expect(receiver.requests[1]).toMatchObject({ path: "/hook/v2", headers: { "x-key": "kept" } });
    expect(await errorOf(api().updateSubscription({ subscription }))).toMatchObject({
      reason: "ETAG_MISMATCH",
    });
  });

  it("changes only the masked fields, and none that deliveries depend on", async () => {
    const { name, source } = await fixture.pull();
    const updated = await api().updateSubscription({
      subscription: { name, description: "new", filter: "x" },
      updateMask: { paths: ["description"] },
    });
    expect(updated.subscription).toMatchObject({ description: "new", filter: `source = "${source}"` });
    expect(
      await fieldsOf(api().updateSubscription({ subscription: { name, ordered: true, ...webhook({}) } })),
    ).toEqual(["subscription.webhook", "subscription.ordered"]);
    expect(
      await fieldsOf(api().updateSubscription({ subscription: { name }, updateMask: { paths: ["state"] } })),
    ).toEqual(["update_mask"]);
  });
});

it("subscriptions are listed in pages, by name", async () => {
  await Promise.all([fixture.pull(), fixture.pull(), fixture.pull()]);
  const all = (await api().listSubscriptions({})).subscriptions.map(({ name }) => name);
  const { nextPageToken: pageToken } = await api().listSubscriptions({ pageSize: 2 });
  expect((await api().listSubscriptions({ pageToken })).subscriptions.map(({ name }) => name)).toEqual(
    all.toSorted().slice(2),
  );
  expect(await fieldsOf(api().listSubscriptions({ pageToken: "?" }))).toEqual(["page_token"]);
});

it("secrets and header values appear in no read, audit entry, log or table", async () => {
  await using receiver = await startReceiver(() => 400);
  const hook = await fixture.webhook({ url: receiver.url, headers: { Authorization: "Bearer hunter2" } });
  await errorOf(fixture.webhook({ url: receiver.url.replace("//", "//user:hunter2@") }));
  await hook.publish("a");
  expect(await hook.until("a", "FAILED")).toMatchObject({ failureReason: "REJECTED", attemptCount: 1 });

  await using db = openDatabase(fixture.weir.databaseUrl);
  const { auditEntries } = await fixture.clients.audit.listAuditEntries({});
  expect(auditEntries).toContainEqual(expect.objectContaining({ resource: hook.name, result: "OK" }));
  const seen = [
    auditEntries,
    await api().listSubscriptions({}),
    fixture.weir.log(),
    readFileSync(workerLog, "utf8"),
    (await db.pool.query("select s::text, encode(secrets, 'escape') from delivery.subscription as s")).rows,
  ];
  const text = JSON.stringify(seen, (_, value) => (typeof value === "bigint" ? String(value) : value));
  expect([text.includes("hunter2"), text.includes(hook.secret.slice(6))]).toEqual([false, false]);
});

describe("expectations", () => {
  const [HOUR, DAY] = [millis(3_600_000), 86_400_000];
  const expected = { filter: "type = paid", within: HOUR };
  const pull = { destination: { case: "pull", value: {} } } as const;
  const validate = (subscription: object, rest = {}) =>
    api().createSubscription({ subscriptionId: "checked", subscription, validateOnly: true, ...rest });
  const expecting = (rest: object) => fixture.subscribe({ case: undefined }, rest);

  it.each<[object, string[], object?]>([
    [{ expectEvery: millis(59_000) }, ["expect_every"]],
    [{ expectEvery: millis(63 * DAY), ...pull }, ["expect_every"]],
    [{ expect: { match: "cause" } }, ["expect.filter", "expect.within"]],
    [{ expect: { filter: "time > now-1h", within: millis(91 * DAY) } }, ["expect.filter", "expect.within"]],
    ...["order", "time", "data.a[*]", "subject=", "subject=id=type", "subject id", " ", "data.a\0"].map(
      (match): [object, string[]] => [{ expect: { ...expected, match } }, ["expect.match"]],
    ),
    [{ expect: expected, ...pull }, ["expect"]],
    [
      { expect: expected, ordered: true, retry: { maxAge: HOUR }, delay: HOUR, lateAfter: HOUR },
      ["ordered", "retry", "delay", "late_after"],
    ],
    [{ expect: expected, expectEvery: HOUR }, ["expect_every", "expect"], { parent: "tenants/acme" }],
  ])("refuse %o", async (subscription, fields, rest = {}) => {
    expect(await fieldsOf(validate(subscription, rest))).toEqual(
      fields.map((each) => `subscription.${each}`),
    );
  });

  it("refuse a deadline that outlasts the retention, and a start time for silence", async () => {
    expect(await fieldsOf(validate({ expectEvery: HOUR }, { startTime: { seconds: 1n } }))).toEqual([
      "start_time",
    ]);
    await using db = openDatabase(fixture.weir.databaseUrl);
    await confirmRule(db, { age: { months: 0, days: 7 }, drop: false });
    onTestFinished(
      async () => void (await queryOnce(fixture.weir.databaseUrl, "delete from admin.confirmed_retention")),
    );
    const within = (days: number) => validate({ expect: { ...expected, within: millis(days * DAY) } });
    expect(await fieldsOf(within(7))).toEqual(["subscription.expect.within"]);
    await within(6);
  });

  it("are listed only on request, and no client can take their deliveries", async () => {
    const [follows, watches] = [
      await expecting({ expect: expected }),
      await expecting({ expectEvery: HOUR }),
    ];
    await follows.publish("a");
    await watches.publish("a");
    for (const { name, source } of [follows, watches]) {
      const list = (includeExpectations: boolean) =>
        api().listSubscriptions({ query: source.slice(1), includeExpectations });
      expect(await list(false)).toMatchObject({ subscriptions: [], totalSize: 0 });
      expect((await list(true)).subscriptions).toMatchObject([{ name, destination: { case: undefined } }]);
      const pulled = fixture.clients.deliveries.pullDeliveries({ subscription: name });
      expect((await errorOf(pulled))!.reason).toBe("WRONG_DESTINATION");
    }
    const recovered = fixture.clients.deliveries.recoverDeliveries({
      subscription: watches.name,
      mode: RecoveryMode.MISSING,
      since: { seconds: 1n },
    });
    expect((await errorOf(recovered))!.reason).toBe("WRONG_DESTINATION");
  });

  it("can be changed and sent back as they were read, but keep their kind", async () => {
    const [follows, pulled] = [await expecting({ expect: expected }), await fixture.pull()];
    const update = async (subscription: object, ...paths: string[]) =>
      (await api().updateSubscription({ subscription, updateMask: { paths } })).subscription!;
    const changed = await update({ name: follows.name, expect: { match: "cause" }, expectEvery: HOUR });
    expect(changed).toMatchObject({ expect: { ...expected, match: "cause" }, expectEvery: HOUR });
    expect((await update(changed, "*")).expect).toEqual(changed.expect);
    expect((await update({ name: follows.name }, "expect_every")).expectEvery).toBeUndefined();
    expect(await fieldsOf(update({ name: follows.name, expectEvery: HOUR }, "*"))).toEqual([
      "subscription.expect",
    ]);
    expect(await fieldsOf(update({ name: pulled.name, expect: expected }))).toContain("subscription.expect");
  });
});
