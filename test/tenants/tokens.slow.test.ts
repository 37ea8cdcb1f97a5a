import { gzipSync } from "node:zlib";
import { timestampMs } from "@bufbuild/protobuf/wkt";
import { Code } from "@connectrpc/connect";
import pg from "pg";
import { afterAll, beforeAll, describe, expect, test } from "vitest";

import { type Clients, createClients, httpRejectionOf, rejectionOf } from "../support/server/clients.ts";
import { sql } from "../support/server/poison.ts";
import { createApiKey } from "../support/keys.ts";
import { createTenantClients } from "../support/tenants.ts";
import { startWeir, type Weir } from "../support/weir.ts";

let weir: Weir;
let operator: Clients;
beforeAll(async () => {
  weir = await startWeir({ env: { WEIR_TENANT_LIMITS: "tails=7" } });
  operator = createClients(weir.baseUrl, await weir.token());
});
afterAll(() => weir[Symbol.asyncDispose]());

const whoIs = (secret: string) => createClients(weir.baseUrl, secret).tenants.getCurrentTenant({});

describe("a tenant token", () => {
  test("lasts an hour, opens the portal, and tells its bearer whose it is", async () => {
    await operator.tenants.updateTenant({ tenant: { name: "tenants/Acme:1", displayName: "Acme" } });
    const created = await operator.tenants.createTenantToken({
      parent: "tenants/Acme:1",
      readOnly: true,
      description: "a private note",
    });
    const { name, createTime, expireTime } = created.token!;

    expect(timestampMs(expireTime!) - timestampMs(createTime!)).toBe(3_600_000);
    expect(created.portalUrl).toBe(`${weir.baseUrl}/portal/#token=${created.secret}`);
    expect(await whoIs(created.secret)).toMatchObject({
      tenant: {
        name: "tenants/Acme:1",
        displayName: "Acme",
        effectiveLimits: { subscriptions: 20, tails: 7 },
      },
      token: { name, readOnly: true, expireTime, description: "" },
    });
  });

  test("is in neither the database nor the log, and the audit log names it", async () => {
    const { token, tokenName, tenants } = await createTenantClients(weir, "secretive");
    await tenants.getCurrentTenant({});

    const rows = await sql(
      weir,
      "select t::text from admin.tenant_token t union all select e::text from admin.audit_entry e",
    );
    expect(JSON.stringify([rows, weir.log()])).not.toContain(token.slice(-32));
    const { auditEntries: entries } = await operator.audit.listAuditEntries({ pageSize: 1 });
    expect(entries).toMatchObject([
      { resource: "tenants/secretive", detail: { outcome: { token: tokenName } } },
    ]);
  });

  test("needs tenants.write and events.read to be created", async () => {
    for (const [scope, missing] of [
      ["tenants.write", "events.read"],
      ["tenants.read events.read", "tenants.write"],
    ] as const) {
      const { tenants } = createClients(weir.baseUrl, await weir.token({ scope }));
      expect(await rejectionOf(tenants.createTenantToken({ parent: "tenants/a" }))).toMatchObject({
        reason: "SCOPE_MISSING",
        metadata: { scope: missing },
      });
      await tenants.getTenant({ name: "tenants/a" });
    }
  });

  test.each([
    [{ parent: "acme" }, "parent"],
    [{ parent: "tenants/-" }, "parent"],
    [{ parent: "tenants/a b" }, "parent"],
    [{ parent: "tenants/a", ttl: { seconds: 0n } }, "ttl"],
    [{ parent: "tenants/a", ttl: { seconds: 367n * 86_400n } }, "ttl"],
    [{ parent: "tenants/a", description: "a\0b" }, "description"],
  ])("is not created from a bad request (%#)", async (request, field) => {
    const { code, message } = await rejectionOf(operator.tenants.createTenantToken(request));
    expect([code, message]).toEqual([Code.InvalidArgument, expect.stringContaining(`${field}: `)]);
  });

  test("is listed, newest first, until it is deleted", async () => {
    const parent = "tenants/lister";
    const first = await createTenantClients(weir, "lister");
    const second = await createTenantClients(weir, "lister");
    const page = await operator.tenants.listTenantTokens({ parent, pageSize: 1 });
    expect(page.tokens).toMatchObject([{ name: second.tokenName }]);
    expect(
      await operator.tenants.listTenantTokens({ parent, pageSize: 1, pageToken: page.nextPageToken }),
    ).toMatchObject({
      tokens: [{ name: first.tokenName }],
      nextPageToken: "",
    });
    await whoIs(first.token);
    const elsewhere = first.tokenName.replace("lister", "other");
    expect((await rejectionOf(operator.tenants.deleteTenantToken({ name: elsewhere }))).code).toBe(
      Code.NotFound,
    );

    await operator.tenants.deleteTenantToken({ name: first.tokenName });

    expect((await rejectionOf(whoIs(first.token))).reason).toBe("TOKEN_INVALID");
    await whoIs(second.token);
    expect((await operator.tenants.listTenantTokens({ parent })).tokens).toMatchObject([
      { name: second.tokenName },
    ]);
  });

  test("says that it has expired, and is removed a week later", async () => {
    const { token } = await createTenantClients(weir, "late");
    const expire = (ago: string) =>
      sql(weir, "update admin.tenant_token set expires_at = now() - $1::interval where tenant = 'late'", [
        ago,
      ]);
    const count = () => sql(weir, "select count(*)::int from admin.tenant_token where tenant = 'late'");

    await expire("6 days");
    await createTenantClients(weir, "another");
    expect((await rejectionOf(whoIs(token))).reason).toBe("TOKEN_EXPIRED");
    expect((await operator.tenants.listTenantTokens({ parent: "tenants/late" })).tokens).toEqual([]);

    await expire("8 days");
    await createTenantClients(weir, "another");
    expect(await count()).toEqual([{ count: 0 }]);
  });

  test.each(["identity", "gzip"])(
    "cannot send as much as the operator, with the encoding %s",
    async (encoding) => {
      const text = `{}${" ".repeat(600 * 1024)}`;
      const send = (token: string) =>
        fetch(`${weir.baseUrl}/weir.v1.TenantService/GetCurrentTenant`, {
          method: "POST",
          headers: {
            authorization: `Bearer ${token}`,
            "content-type": "application/json",
            "content-encoding": encoding,
          },
          body: encoding === "gzip" ? gzipSync(text) : text,
        }).then(httpRejectionOf);
      expect((await send((await createTenantClients(weir, "large")).token)).reason).toBe("MESSAGE_TOO_LARGE");
      expect((await send(await weir.token())).reason).toBe("TENANT_TOKEN_REQUIRED");
    },
  );

  test("is unavailable, not invalid, while it cannot be looked up, and the operator's token still works", async () => {
    const { token } = await createTenantClients(weir, "patient");
    await sql(weir, "alter table admin.tenant_token rename to away");
    try {
      expect(await rejectionOf(whoIs(token))).toMatchObject({
        code: Code.Unavailable,
        reason: "DATABASE_UNAVAILABLE",
      });
      await operator.search.searchEvents({});
    } finally {
      await sql(weir, "alter table admin.away rename to tenant_token");
    }
    await whoIs(token);
  });
});

describe("a tenant", () => {
  test("has the default limits until it gets its own, and returns to them", async () => {
    const name = "tenants/limited";
    const { tenants } = operator;
    expect((await tenants.getTenant({ name })).tenant).toMatchObject({ name, effectiveLimits: { tails: 7 } });

    await tenants.updateTenant({ tenant: { name, displayName: "Limited", limits: { tails: 0 } } });
    const raised = await tenants.updateTenant({ tenant: { name, limits: { testsPerMinute: 99 } } });
    expect(raised.tenant).toMatchObject({ displayName: "Limited", limits: { tails: 0, testsPerMinute: 99 } });

    const { tenant } = await tenants.updateTenant({
      tenant: { name },
      updateMask: { paths: ["limits.tails"] },
    });
    expect(tenant).toMatchObject({
      displayName: "Limited",
      effectiveLimits: { tails: 7, testsPerMinute: 99 },
    });
    expect(tenant!.limits!.tails).toBeUndefined();

    const bad = { tenant: { name, limits: { pulls: -1 } }, updateMask: { paths: ["limits", "name"] } };
    expect((await rejectionOf(tenants.updateTenant(bad))).message).toMatch(
      /update_mask: .*tenant\.limits\.pulls: /,
    );
  });

  test("cannot write much to the audit log with one call", async () => {
    const { subscriptions } = await createTenantClients(weir, "wordy");
    await rejectionOf(subscriptions.pauseSubscription({ name: "x".repeat(60_000) }));
    const text = `select length(resource) + length(detail::text) as size from admin.audit_entry
      where principal like 'tenants/wordy/%'`;
    expect(await sql(weir, text)).toEqual([{ size: expect.toSatisfy((size: number) => size < 10_000) }]);
  });

  test("is found by its id or display name, in pages", async () => {
    await operator.tenants.updateTenant({ tenant: { name: "tenants/c7", displayName: "Paged Ltd" } });
    await createTenantClients(weir, "paged-b");
    await createTenantClients(weir, "PAGED-a");

    const first = await operator.tenants.listTenants({ query: "pAged", pageSize: 2 });
    const second = await operator.tenants.listTenants({ query: "pAged", pageToken: first.nextPageToken });

    expect(first.tenants).toMatchObject([{ name: "tenants/PAGED-a", tokenCount: 1 }, { name: "tenants/c7" }]);
    expect(second).toMatchObject({ tenants: [{ name: "tenants/paged-b" }], nextPageToken: "" });
  });
});

test("tenants cannot take the last of the permits for exports", async () => {
  const tenants = await Promise.all(
    ["a", "b", "c", "d"].map((id) => createTenantClients(weir, `export-${id}`)),
  );
  const start = ({ search }: Clients) => search.exportEvents({})[Symbol.asyncIterator]().next();
  const blocker = new pg.Client({ connectionString: weir.databaseUrl });
  await blocker.connect();
  let exports: Promise<unknown>[];
  try {
    await blocker.query("begin; lock table events.event");
    exports = tenants.map(start);
    expect((await rejectionOf(Promise.race(exports))).reason).toBe("STREAM_CAPACITY");
    exports.push(start(operator));
  } finally {
    await blocker.end();
  }
  const results = await Promise.allSettled(exports);
  expect(results.filter(({ status }) => status === "fulfilled")).toHaveLength(4);
  expect(results.at(-1)!.status).toBe("fulfilled");
});

test("a server for the public internet serves tenants, and nothing of the operator's", async () => {
  const env = { WEIR_TENANTS_ONLY: "true", WEIR_JWT_ALGORITHM: "", WEIR_JWT_SECRET: "" };
  await using server = await startWeir({ databaseUrl: weir.databaseUrl, env });
  const { token } = await createTenantClients(weir, "public");
  const statusOf = async (path: string, method = "GET") =>
    (await fetch(server.baseUrl + path, { method, redirect: "manual" })).status;

  await createClients(server.baseUrl, token).tenants.getCurrentTenant({});
  const viewer = await operator.tenants.createViewerToken({ parent: "tenants/public", filter: "id = a" });
  await createClients(server.baseUrl, viewer.secret).search.searchEvents({});
  for (const operators of [await weir.token(), await createApiKey(weir)]) {
    const { search } = createClients(server.baseUrl, operators);
    expect((await rejectionOf(search.searchEvents({}))).message).toContain("accepts only tenant tokens");
  }
  expect(await (await fetch(`${server.baseUrl}/readyz`)).json()).toEqual({ status: "ready" });
  for (const path of ["/", "/console/", "/console/config.json", "/metrics", "/v1/events"])
    expect([path, await statusOf(path)]).toEqual([path, 404]);
  expect(await statusOf("/grpc.reflection.v1.ServerReflection/ServerReflectionInfo", "POST")).toBe(404);
});
