import {
  createFileRegistry,
  create,
  type DescMethod,
  type DescService,
  setExtension,
} from "@bufbuild/protobuf";
import {
  FileDescriptorProtoSchema,
  FileDescriptorSetSchema,
  MethodOptionsSchema,
} from "@bufbuild/protobuf/wkt";
import { describe, expect, it } from "vitest";
import { Health } from "#gen/health/v1/health_pb.ts";
import { IngestService } from "#gen/weir/v1/ingest_pb.ts";
import { scope, tenant_access, TenantAccess } from "#gen/weir/v1/options_pb.ts";
import { SearchService } from "#gen/weir/v1/search_pb.ts";
import { TailService } from "#gen/weir/v1/tail_pb.ts";
import {
  AccessError,
  includesScope,
  methodAccess,
  routeAccess,
  type ScopedRoute,
  tenantMethods,
} from "./scopes.ts";

/** The methods of a service `test.v1.Odd`, with the given scopes. */
function methodsOf(
  scopes: Readonly<Record<string, string | undefined>>,
  tenants?: TenantAccess,
): readonly DescMethod[] {
  const method = Object.entries(scopes).map(([name, value]) => {
    const options = create(MethodOptionsSchema);
    if (value !== undefined) setExtension(options, scope, value);
    if (tenants !== undefined) setExtension(options, tenant_access, tenants);
    return { name, inputType: ".test.v1.Empty", outputType: ".test.v1.Empty", options };
  });
  const file = create(FileDescriptorProtoSchema, {
    name: "test/v1/odd.proto",
    package: "test.v1",
    syntax: "proto3",
    messageType: [{ name: "Empty" }],
    service: [{ name: "Odd", method }],
  });
  const registry = createFileRegistry(create(FileDescriptorSetSchema, { file: [file] }));
  return (registry.getService("test.v1.Odd") as DescService).methods;
}

describe("methodAccess", () => {
  it("reads each method's scope from its proto option", () => {
    const services = [IngestService, SearchService, TailService, Health];
    const methods = services.flatMap((service): readonly DescMethod[] => service.methods);
    const access = methodAccess(methods);
    expect(Object.fromEntries([...access].map(([{ name }, needed]) => [name, needed]))).toEqual({
      CreateEvent: "events.write",
      BatchCreateEvents: "events.write",
      StreamEvents: "events.write",
      ValidateEvent: "events.write",
      AggregateEvents: "events.read",
      GetEventChain: "events.read",
      GetEventJourney: "events.read",
      SearchEvents: "events.read",
      GetEvent: "events.read",
      ExportEvents: "events.read",
      TailEvents: "events.read",
      WaitForEvent: "events.read",
      Check: "open",
      List: "open",
      Watch: "open",
    });
  });

  it("fails startup and names every method without a valid scope", () => {
    const methods = methodsOf({ Bare: undefined, Good: "events.read", Empty: "", Misspelt: "event.read" });
    expect(() => methodAccess(methods)).toThrow(
      new AccessError([
        "test.v1.Odd.Bare has no scope: give it the option (weir.v1.scope) (test/v1/odd.proto)",
        'test.v1.Odd.Empty has the scope "", which does not exist: the scopes are events.write, events.read, admin.read, admin.write, subscriptions.read, subscriptions.write, deliveries.pull, types.write, tenants.read, tenants.write, events.erase, keys.read, keys.write, sources.read, sources.write, viewers.write (test/v1/odd.proto)',
        'test.v1.Odd.Misspelt has the scope "event.read", which does not exist: the scopes are events.write, events.read, admin.read, admin.write, subscriptions.read, subscriptions.write, deliveries.pull, types.write, tenants.read, tenants.write, events.erase, keys.read, keys.write, sources.read, sources.write, viewers.write (test/v1/odd.proto)',
      ]),
    );
  });
});

describe("tenantMethods", () => {
  it("has only the methods that opt in", () => {
    const opened = methodsOf({ Opened: "events.read" }, TenantAccess.READ);
    expect([...tenantMethods([...methodsOf({ Closed: "events.read" }), ...opened]).keys()]).toEqual(opened);
  });

  it.each([
    ["events.write", TenantAccess.WRITE],
    ["admin.read", TenantAccess.READ],
    ["tenants.write", TenantAccess.WRITE],
    ["subscriptions.write", TenantAccess.READ],
  ])("fails startup for a method with %s and the access %i", (name, access) => {
    expect(() => tenantMethods(methodsOf({ Unsafe: name }, access))).toThrow(
      "test.v1.Odd.Unsafe has a tenant_access",
    );
  });

  it("fails startup for a method whose request need never end", () => {
    const [method] = methodsOf({ Upload: "events.read" }, TenantAccess.READ);
    expect(() => tenantMethods([{ ...method!, methodKind: "bidi_streaming" }])).toThrow(
      "takes a stream of requests",
    );
  });
});

describe("routeAccess", () => {
  it('returns "open" for open paths and the scope for all others', () => {
    const routes: ScopedRoute[] = [
      { method: "GET", path: "/healthz" },
      { method: "POST", path: "/v1/events", scope: "events.write" },
    ];
    expect([...routeAccess(routes).values()]).toEqual(["open", "events.write"]);
  });

  it.each<[ScopedRoute, string]>([
    [{ method: "POST", path: "/v1/events" }, "POST /v1/events has no scope: add a scope to the route"],
    [{ method: "GET", path: "/healthz/" }, "GET /healthz/ has no scope"],
    [
      { method: "GET", path: "/debug", scope: "open" },
      'GET /debug has the scope "open", which does not exist',
    ],
    [
      { method: "GET", path: "/readyz", scope: "admin.read" },
      "GET /readyz is open and must not have a scope",
    ],
  ])("fails startup for %j", (route, line) => {
    expect(() => routeAccess([route])).toThrow(AccessError);
    expect(() => routeAccess([route])).toThrow(line);
  });
});

describe("includesScope", () => {
  it("lets admin.write imply admin.read, and no other scope imply another", () => {
    expect(includesScope(new Set(["admin.write"]), "admin.read")).toBe(true);
    expect(includesScope(new Set(["admin.read"]), "admin.write")).toBe(false);
    expect(includesScope(new Set(["events.write"]), "events.read")).toBe(false);
  });
});
