import { afterAll, beforeAll, expect, test, vi } from "vitest";

import { Provider } from "#gen/weir/v1/signature_pb.ts";
import { loadConfig } from "#runtime/config.ts";
import { checkWebhooks } from "../../commands/doctor/webhooks.ts";
import { type Clients, createClients, httpRejectionOf, rejectionOf } from "../support/server/clients.ts";
import { sql } from "../support/server/poison.ts";
import { startWeir, type Weir } from "../support/weir.ts";
import {
  createSource,
  fromGitHub,
  PATIENT,
  post,
  SECRET,
  statusOf,
  WITH_KEY,
} from "../support/server/inbound.ts";

let weir: Weir;
let operator: Clients;
beforeAll(async () => {
  weir = await startWeir({
    env: { ...WITH_KEY, WEIR_TIME_REQUIRED: "false", WEIR_WEBHOOK_ALLOWED_NETWORKS: "127.0.0.0/8" },
  });
  operator = createClients(weir.baseUrl, await weir.token());
});
afterAll(() => weir[Symbol.asyncDispose]());

const GITHUB = { provider: Provider.GITHUB };

async function fieldsOf(call: Promise<unknown>): Promise<string[]> {
  return (await rejectionOf(call)).violations.map(({ field }) => field);
}

test("a source is created, listed, updated and deleted, and then its URL is unknown", async () => {
  const source = await createSource(operator, "b-life", {
    scheme: GITHUB,
    description: "Old",
    tenant: "globex",
  });
  await createSource(operator, "a-life");
  const { name, etag } = source;
  expect(source.url).toBe(`${weir.baseUrl}/v1/inbound/b-life`);
  expect(await rejectionOf(createSource(operator, "b-life"))).toMatchObject({ reason: "SOURCE_EXISTS" });
  const { nextPageToken: pageToken } = await operator.sources.listSources({ pageSize: 1 });
  expect((await operator.sources.listSources({ pageSize: 1, pageToken })).sources).toEqual([source]);

  const updated = await operator.sources.updateSource({ source: { name, etag, description: "New" } });
  expect(updated.source).toMatchObject({ description: "New", tenant: "globex", scheme: GITHUB });
  const cleared = await operator.sources.updateSource({
    source: { name },
    updateMask: { paths: ["tenant"] },
  });
  expect(cleared.source).toMatchObject({ description: "New", tenant: "" });
  for (const outdated of [
    () => operator.sources.updateSource({ source: { name, etag, description: "Late" } }),
    () => operator.sources.deleteSource({ name, etag }),
  ])
    expect(await rejectionOf(outdated())).toMatchObject({ reason: "ETAG_MISMATCH" });

  await operator.sources.deleteSource({ name });
  const response = await post(source, await fromGitHub("{}"));
  expect(await httpRejectionOf(response)).toMatchObject({ status: 404, reason: "SOURCE_NOT_FOUND" });
  expect(await rejectionOf(operator.sources.getSource({ name }))).toMatchObject({
    reason: "SOURCE_NOT_FOUND",
  });
});

test("invalid settings are rejected with every violation", async () => {
  const source = { scheme: GITHUB, description: "a\nb", tenant: "-", locations: { id: "body:id" } };
  expect(await fieldsOf(operator.sources.createSource({ sourceId: "Bad", source, secret: "" }))).toEqual([
    "source_id",
    "source.description",
    "source.tenant",
    "source.locations.id",
    "secret",
  ]);
  // The token would become an attribute of every event.
  const locations = { id: "header:x-token", type: "none", subject: "body:a..b" };
  const scheme = { provider: Provider.TOKEN, header: "X-Token" };
  expect(await fieldsOf(createSource(operator, "token", { scheme, locations }))).toEqual(
    ["id", "type", "subject"].map((field) => `source.locations.${field}`),
  );

  const { name } = await createSource(operator, "fixed");
  const change = { source: { name, scheme }, updateMask: { paths: ["scheme", "url"] } };
  expect(await fieldsOf(operator.sources.updateSource(change))).toEqual([
    "update_mask",
    "source.scheme.provider",
  ]);
  expect(await fieldsOf(operator.sources.rotateSourceSecret({ name, secret: "" }))).toEqual(["secret"]);
});

test("a named provider takes a subject that is no signature, and an id only if it has none", async () => {
  const refused = (provider: Provider, subject: string): Promise<string[]> =>
    fieldsOf(
      createSource(operator, "located", {
        scheme: { provider },
        locations: { id: "none", type: "body:a", subject },
      }),
    );
  const [id, type, subject] = ["id", "type", "subject"].map((field) => `source.locations.${field}`);
  expect(await refused(Provider.STRIPE, "body:a")).toEqual([id, type]);
  expect(await refused(Provider.ZOOM, "header:X-Room")).toEqual([type]);
  expect(await refused(Provider.META, "header:X-Hub-Signature")).toEqual([type, subject]);
  expect(await refused(Provider.GITLAB, "header:Webhook-Signature")).toEqual([id, type, subject]);
});

test("a signed URL needs WEIR_PUBLIC_URL, and SendGrid a public key", async () => {
  const create = (provider: Provider) => createSource(operator, "lacking", { scheme: { provider } });
  expect(await rejectionOf(create(Provider.TWILIO))).toMatchObject({ reason: "PUBLIC_URL_MISSING" });
  expect(await fieldsOf(create(Provider.SENDGRID))).toEqual(["secret"]);
});

test("whatever decides who can publish, or for which tenant, also needs events.write", async () => {
  const { name } = await createSource(operator, "scoped");
  const manager = createClients(weir.baseUrl, await weir.token({ scope: "sources.write" }));
  for (const call of [
    () => createSource(manager, "own"),
    () => manager.sources.rotateSourceSecret({ name, secret: "mine" }),
    () => manager.sources.updateSource({ source: { name, tenant: "globex" } }),
    () => manager.sources.updateSource({ source: { name, keptHeaders: ["X-Shop"] } }),
  ])
    expect(await rejectionOf(call())).toMatchObject({ metadata: { scope: "events.write" } });
  await manager.sources.updateSource({ source: { name, description: "Mine", scheme: GITHUB } });
  await manager.sources.deleteSource({ name });
});

test("a source keeps no credential, and nothing that would misdirect the forwarded request", async () => {
  const scheme = { provider: Provider.TOKEN, header: "X-Token" };
  const refused = [
    "x-TOKEN",
    "Cookie",
    "X-Hub-Signature",
    "Host",
    "ce-type",
    "X-Forwarded-For",
    "X_Real_IP",
    "XShop",
  ];
  const lists = { keptHeaders: ["X-Shop", ...refused], keptQueryParameters: ["shop", "a=b"] };
  expect(
    await fieldsOf(createSource(operator, "greedy", { scheme, locations: { id: "none" }, ...lists })),
  ).toEqual([...refused.map((_, at) => `source.kept_headers[${at + 1}]`), "source.kept_query_parameters[1]"]);
  const keptHeaders = Array.from({ length: 11 }, (_, at) => `X-${at}`);
  const meta = {
    scheme: { provider: Provider.META },
    keptHeaders,
    keptQueryParameters: ["hub.verify_token"],
  };
  expect(await fieldsOf(createSource(operator, "greedy", meta))).toEqual([
    "source.kept_headers",
    "source.kept_query_parameters[0]",
  ]);
});

test("the lists of what a source keeps stay until an update names them", async () => {
  const lists = { keptHeaders: ["X-Shop"], keptQueryParameters: ["shop"] };
  const { name } = await createSource(operator, "lists", { scheme: GITHUB, ...lists });
  expect(
    (await operator.sources.updateSource({ source: { name, description: "New" } })).source,
  ).toMatchObject(lists);
  const cleared = await operator.sources.updateSource({
    source: { name },
    updateMask: { paths: ["kept_headers"] },
  });
  expect(cleared.source).toMatchObject({ ...lists, keptHeaders: [] });
  expect(cleared.clearedFields).toEqual([]);
  const replaced = await operator.sources.updateSource({
    source: { name, scheme: GITHUB },
    updateMask: { paths: ["*"] },
  });
  const clearedFields = ["description", "kept_query_parameters"];
  expect(replaced.clearedFields.toSorted()).toEqual(clearedFields);
  const { auditEntries } = await operator.audit.listAuditEntries({ pageSize: 1 });
  expect(auditEntries[0]!.detail!["outcome"]).toEqual({ clearedFields: replaced.clearedFields });
});

test("a source without a secret says so, until a rotation gives it one", async () => {
  const request = { sourceId: "early", source: { scheme: GITHUB }, withoutSecret: true };
  expect(await fieldsOf(operator.sources.createSource({ ...request, secret: SECRET }))).toEqual(["secret"]);
  const source = (await operator.sources.createSource(request)).source!;
  expect(source.lacksSecret).toBe(true);
  const response = await post(source, await fromGitHub("{}"));
  expect([response.status, await response.text()]).toEqual([401, expect.stringContaining("no secret yet")]);

  const rotated = (await operator.sources.rotateSourceSecret({ name: source.name, secret: SECRET })).source!;
  expect([rotated.lacksSecret, rotated.oldSecretExpireTime]).toEqual([false, undefined]);
  expect(await statusOf(source, await fromGitHub("{}"))).toBe(200);
});

test("a Standard Webhooks source warns of a secret that a forwarding subscription would reject", async () => {
  const secret = `whsec_${Buffer.alloc(16).toString("base64")}`;
  const create = (sourceId: string, provider: Provider) =>
    operator.sources.createSource({ sourceId, source: { scheme: { provider } }, secret });
  const rotate = (to: string) => operator.sources.rotateSourceSecret({ name: "sources/short", secret: to });
  const results = [
    await create("short", Provider.STANDARD),
    await rotate(SECRET),
    await rotate(secret),
    await create("svix", Provider.SVIX),
  ];
  const warned = [expect.stringContaining("24 to 128 bytes")];
  expect(results.map(({ warnings }) => warnings)).toEqual([warned, [], warned, []]);
});

test("during a rotation the last two secrets are valid, and after it only the new one", async () => {
  const source = await createSource(operator, "rotated");
  const { name } = source;
  const statuses = (...secrets: string[]): Promise<number[]> =>
    Promise.all(secrets.map(async (secret) => statusOf(source, await fromGitHub("{}", { secret }))));

  await operator.sources.rotateSourceSecret({ name, secret: "second" });
  const repeated = await operator.sources.rotateSourceSecret({ name, secret: "second" });
  expect(repeated.source!.oldSecretExpireTime).toBeDefined();
  expect(await statuses(SECRET, "second")).toEqual([200, 200]);
  await operator.sources.rotateSourceSecret({ name, secret: "third" });
  expect(await statuses(SECRET, "second", "third")).toEqual([401, 200, 200]);
  await operator.sources.rotateSourceSecret({ name, secret: "fourth", overlap: {} });
  expect(await statuses("third", "fourth")).toEqual([401, 200]);
  await operator.sources.rotateSourceSecret({ name, secret: "fifth", overlap: { nanos: 1_000_000 } });
  await vi.waitFor(async () => expect(await statuses("fourth", "fifth")).toEqual([401, 200]), PATIENT);
});

test("changes are audited under the source's name, and no secret is returned, stored as it is, or logged", async () => {
  const created = await createSource(operator, "audited");
  const { name } = created;
  await operator.sources.updateSource({ source: { name, description: "New" } });
  const rotated = await operator.sources.rotateSourceSecret({ name, secret: "the-next-secret" });

  const entries = await sql(weir, "select * from admin.audit_entry where resource = 'sources/audited'");
  expect(entries).toHaveLength(3);
  const rows = await sql(weir, "select s::text, encode(secrets, 'escape') from admin.source s");
  const everything = JSON.stringify([created, rotated, entries, rows, weir.log()], (_, value: unknown) =>
    typeof value === "bigint" ? String(value) : value,
  );
  for (const secret of [SECRET, "the-next-secret"]) expect(everything).not.toContain(secret);
});

test("weir doctor says whether WEIR_SECRET_KEYS has the key of every source", async () => {
  await createSource(operator, "diagnosed");
  const diagnose = (env: Readonly<Record<string, string>>) =>
    checkWebhooks(loadConfig(["database", "webhooks"], { ...env, WEIR_DATABASE_URL: weir.databaseUrl }));
  expect(await diagnose(WITH_KEY)).toMatchObject([{ status: "ok" }]);
  expect(await diagnose({})).toMatchObject([
    { status: "problem", message: expect.stringContaining("sources") },
  ]);
});

test("once a source exists, a publisher cannot take an id that it may receive later", async () => {
  const publish = async (event: object): Promise<Response> =>
    fetch(`${weir.baseUrl}/v1/events`, {
      method: "POST",
      headers: {
        authorization: `Bearer ${await weir.token()}`,
        "content-type": "application/cloudevents+json",
      },
      body: JSON.stringify({ specversion: "1.0", id: "evt_1", type: "stripe.invoice.paid", ...event }),
    });
  expect((await publish({ source: "/sources/payments" })).status).toBe(200);
  await createSource(operator, "payments");
  expect(await httpRejectionOf(await publish({ source: "/sources/payments" }))).toMatchObject({
    status: 400,
    violations: [{ field: "source" }],
  });
  expect((await publish({ source: "/sources/payments", time: new Date() })).status).toBe(200);
  expect((await publish({ source: "/sources/payments/eu" })).status).toBe(200);
});
