import { afterAll, beforeAll, describe, expect, it } from "vitest";

import { type OpenApiDocument } from "#core/openapi.ts";
import { REASONS } from "#core/reason.ts";
import { read } from "../../support/markdown.ts";
import { createTenantClients } from "../../support/tenants.ts";
import { startWeir, type Weir } from "../../support/weir.ts";
import { loadReference, type Reference } from "./reference.ts";

const CREATE_SUBSCRIPTION = "/weir.v1.SubscriptionService/CreateSubscription";
const [STRUCTURED, BATCH] = ["application/cloudevents+json", "application/cloudevents-batch+json"];
const EVENT = {
  specversion: "1.0",
  id: "1",
  source: "/openapi",
  type: "tried",
  time: new Date().toISOString(),
};
const INVALID = { ...EVENT, id: "" };

let weir: Weir;
let token: string;
let reference: Reference;
beforeAll(async () => {
  weir = await startWeir();
  token = await weir.token();
  reference = await loadReference(weir.baseUrl);
});
afterAll(() => weir[Symbol.asyncDispose]());

function operationsOf({ paths }: OpenApiDocument) {
  return Object.entries(paths).flatMap(([path, methods]) =>
    Object.entries(methods).map(([method, operation]) => ({ path, method, ...operation })),
  );
}

function routesOf(document: OpenApiDocument): string[] {
  return operationsOf(document)
    .filter(({ path }) => !path.startsWith("/weir."))
    .map(({ method, path }) => `${method} ${path}`);
}

describe("/openapi.json", () => {
  it("has every service and route, each with its description", async () => {
    const { document } = reference;
    const { services } = (await reference.fetch("/readyz")).body as { services: object };
    const described = new Set(Object.keys(document.paths).map((path) => path.split("/")[1]));
    expect(Object.keys(services).filter((name) => !described.has(name))).toEqual([]);
    expect(routesOf(document)).toEqual(
      expect.arrayContaining(["post /v1/events", "options /v1/events", "get /healthz", "get /metrics"]),
    );
    expect(document.paths[CREATE_SUBSCRIPTION]!["post"]!.description).toMatch(/^Creates a subscription\./);
    expect(document.components.schemas["google.rpc.ErrorInfo"]).toMatchObject({
      properties: { reason: { enum: REASONS } },
    });
  });

  it("begins with the methods that the manual lists for an application", () => {
    const [, table] = /^## The methods that an application uses$([^]*?)^## /m.exec(
      read("docs/reference/api.md"),
    )!;
    const listed = Array.from(table!.matchAll(/^\| `(\w+)` \|/gm), ([, name]) => name);
    const methods = operationsOf(reference.document).filter(({ path }) => path.startsWith("/weir."));
    expect(listed).toContain("PullDeliveries");
    expect(methods.slice(0, listed.length).map(({ operationId }) => operationId)).toEqual(listed);
  });

  it("has no value in two enums, because a generated Go client declares them all in one package", () => {
    const schemas = Object.values(reference.document.components.schemas) as { enum?: string[] }[];
    const values = schemas.flatMap((schema) => schema.enum ?? []);
    expect(values.filter((value, index) => values.indexOf(value) < index)).toEqual([]);
  });

  it("names the scope that the server asks for, or that it asks for no token", async () => {
    const headers = { authorization: `Bearer ${await weir.token({ scope: "openid" })}` };
    for (const { path, method, security, requestBody } of operationsOf(reference.document)) {
      const [contentType = ""] = Object.keys(requestBody?.content ?? {});
      if (contentType === "application/connect+json") continue;
      const init = { method: method.toUpperCase(), headers: { ...headers, "content-type": contentType } };
      const response = await fetch(
        weir.baseUrl + path,
        security.length === 0 ? { method: init.method } : init,
      );
      await response.arrayBuffer();
      const asked = /scope="(.*)"/.exec(response.headers.get("www-authenticate") ?? "")?.[1];
      expect([path, asked, response.status === 401]).toEqual([path, security[0]?.token[0], false]);
    }
  });

  it.each([
    ["a number for a 64-bit integer", "/weir.admin.v1.ErasureService/StartErasure", { expectedCount: 1 }],
    ["two members of a oneof", CREATE_SUBSCRIPTION, { subscription: { webhook: {}, pull: {} } }],
    ["a duration in minutes", CREATE_SUBSCRIPTION, { subscription: { pull: { lease: "5m" } } }],
    ["an unknown enum value", CREATE_SUBSCRIPTION, { subscription: { webhook: { format: "JSON" } } }],
    ["a field that is output only", CREATE_SUBSCRIPTION, { subscription: { disabledReason: "x" } }],
    ["a mask in snake case", "/weir.v1.TenantService/UpdateTenant", { updateMask: "display_name" }],
  ])("has schemas that do not admit %s", (_, path, request) => {
    expect(reference.requestFaults(path, {})).toEqual([]);
    expect(reference.requestFaults(path, request)).not.toEqual([]);
  });

  it.each([
    ["/v1/events", STRUCTURED, EVENT, 200],
    ["/v1/events", STRUCTURED, INVALID, 400],
    ["/v1/events", "application/json", EVENT, 415],
    ["/v1/events", BATCH, [EVENT], 200],
    ["/v1/events:batchCreate", BATCH, [EVENT, INVALID], 207],
    ["/v1/events:batchCreate", BATCH, [INVALID], 400],
    ["/v1/events:batchCreate", BATCH, [], 400],
    ["/v1/events:validate", STRUCTURED, INVALID, 200],
    ["/weir.v1.IngestService/BatchCreateEvents", "application/json", { events: [{}] }, 200],
    ["/weir.v1.IngestService/CreateEvent", "application/json", { unknown: 1 }, 400],
    ["/weir.v1.SearchService/SearchEvents", "application/json", { filter: "(" }, 400],
    ["/weir.v1.SearchService/SearchEvents", "text/plain", {}, 415],
    ["/weir.v1.SearchService/GetEvent", "application/json", { name: "events/a:b" }, 404],
  ])("describes the response of %s to %s, case %#", async (path, contentType, body, status) => {
    expect(await reference.post(path, token, body, contentType)).toMatchObject({ status });
  });

  it("describes the responses that need no token, and the one to a bad token", async () => {
    const paths = ["/healthz", "/readyz?service=weir.v1.IngestService", "/readyz?service=none", "/metrics"];
    const replies = await Promise.all(paths.map((path) => reference.fetch(path)));
    expect(replies.map(({ status }) => status)).toEqual([200, 200, 404, 401]);
    expect(await reference.post(CREATE_SUBSCRIPTION, "wrong", {})).toMatchObject({
      status: 401,
      body: { code: "unauthenticated", details: [{ debug: { reason: "TOKEN_INVALID" } }] },
    });
  });
});

it("has on a server for tenants the methods that a tenant can call, and nothing else", async () => {
  const env = { WEIR_TENANTS_ONLY: "true", WEIR_JWT_ALGORITHM: "", WEIR_JWT_SECRET: "" };
  await using server = await startWeir({ databaseUrl: weir.databaseUrl, env });
  const tenants = await loadReference(server.baseUrl);
  const { token: secret } = await createTenantClients(weir, "globex", { readOnly: true });
  const text = JSON.stringify(tenants.document);

  const methods = operationsOf(reference.document).filter(({ path }) => path.startsWith("/weir."));
  for (const { path, requestBody, operationId } of methods) {
    if (!("application/json" in requestBody!.content)) continue;
    // Each call fails before it does anything, because its body is invalid.
    const headers = { authorization: `Bearer ${secret}`, "content-type": "application/json" };
    const reply = await (await fetch(server.baseUrl + path, { method: "POST", headers, body: "[" })).text();
    const isDenied = reply.includes("TENANT_TOKEN_DENIED");
    expect([path, path in tenants.document.paths]).toEqual([path, !isDenied]);
    expect([
      path,
      isDenied && new RegExp(String.raw`\b${operationId}(Request|Response)?\b`).test(text),
    ]).toEqual([path, false]);
  }
  expect(routesOf(tenants.document)).toEqual([
    "get /v1/stats",
    "get /healthz",
    "get /readyz",
    "get /openapi.json",
  ]);
  for (const word of ["weir.admin", "AdminService", "IngestService", "OUTBOX_NOT_FOUND", "buf curl"])
    expect(text).not.toContain(word);
  const names = Object.keys(tenants.document.components.schemas);
  expect(names.filter((name) => !text.includes(`"#/components/schemas/${name}"`))).toEqual([]);

  expect(await tenants.fetch("/readyz")).toEqual({ status: 200, body: { status: "ready" } });
  expect(await tenants.post("/weir.v1.TenantService/GetCurrentTenant", secret, {})).toMatchObject({
    status: 200,
  });
});
