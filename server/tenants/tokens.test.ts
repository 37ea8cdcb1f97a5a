import { createHash } from "node:crypto";
import { createContextValues } from "@connectrpc/connect";
import { afterEach, expect, expectTypeOf, test, vi } from "vitest";
import { DEFAULT_TENANT_LIMITS } from "#core/tenants/limits.ts";
import { TailService } from "#gen/weir/v1/tail_pb.ts";
import { type FoundToken } from "#postgres/tenants/tokens.ts";
import { type Logger } from "#runtime/log.ts";
import { type Caller, callerKey, hasScope, tenantIdOf, type ViewerCaller } from "../auth/auth.ts";
import { MAX_WAITING } from "../auth/shared-query.ts";
import { createTokenLookup, createViewerKeys, type LookUpToken } from "./token-lookup.ts";
import { createTenantTokens, generateSecret, rejectOthers } from "./tokens.ts";
import { signViewerSecret } from "./viewer-secret.ts";

const { secret, hash } = generateSecret();
const { tailEvents } = TailService.method;
const HEADER = `Bearer ${secret}`;
const FOUND: FoundToken = {
  isHeld: false,
  tenant: { id: "acme", displayName: "", limits: {} },
  token: {
    tenant: "acme",
    id: 1n,
    hash,
    readOnly: false,
    description: "",
    createdAt: 0n,
    expiresAt: 2n ** 60n,
  },
};
const NO_KEYS = createViewerKeys(async () => [], {} as Logger);

afterEach(() => void vi.useRealTimers());

test("a token that Weir 0.12 made for a tenant with special characters is looked up by the hash that it stored", async () => {
  const special = `weir_tt_x${"0f".repeat(32)}`;
  const stored = createHash("sha256").update(` ${special}`).digest("hex");
  const lookUp: LookUpToken = async (digest) => (digest === stored ? FOUND : undefined);
  const authenticate = createTenantTokens(lookUp, NO_KEYS, DEFAULT_TENANT_LIMITS).authenticateOr(
    rejectOthers,
  );
  expect(await authenticate(`Bearer ${special}`)).toMatchObject({ tenant: { id: "acme" } });
});

test.each([
  ["another server deletes it", () => Promise.resolve(undefined), "The token is unknown"],
  ["it cannot be checked", () => Promise.reject(new Error("The database is down")), "The database is down"],
])("a token stops working within a minute if %s, also in open calls", async (_, then, message) => {
  vi.useFakeTimers();
  const lookUp = vi.fn<LookUpToken>().mockResolvedValue(FOUND);
  const tokens = createTenantTokens(lookUp, NO_KEYS, DEFAULT_TENANT_LIMITS);
  const authenticate = tokens.authenticateOr(rejectOthers);
  const { tenant } = (await authenticate(HEADER)) as Caller;
  await authenticate(HEADER);
  expect(lookUp).toHaveBeenCalledTimes(1);
  const call = new AbortController();
  tokens.watch(tenant!, tailEvents, { signal: call.signal, abort: (reason) => call.abort(reason) });
  await vi.advanceTimersByTimeAsync(16_000);
  expect(call.signal.aborted).toBe(false);

  lookUp.mockImplementation(then);
  await vi.advanceTimersByTimeAsync(30_000);

  expect(String(call.signal.reason)).toContain(message);
  expect(await authenticate(HEADER).catch((error: unknown) => error)).not.toHaveProperty("principal");
  expect(vi.getTimerCount()).toBe(0);
});

test("a token that was read before its deletion is not cached after it", async () => {
  const read = Promise.withResolvers<FoundToken | undefined>();
  const lookUp = vi.fn<LookUpToken>().mockResolvedValue(undefined).mockReturnValueOnce(read.promise);
  const tokens = createTenantTokens(lookUp, NO_KEYS, DEFAULT_TENANT_LIMITS);
  const authenticate = tokens.authenticateOr(rejectOthers);
  const first = authenticate(HEADER);
  tokens.refresh("acme");
  read.resolve(FOUND);
  await first;
  expect(await authenticate(HEADER)).toMatchObject({ reason: "TOKEN_INVALID" });
});

test("made-up tokens share statements, and those beyond the limit are rejected", async () => {
  const find = vi.fn<Parameters<typeof createTokenLookup>[0]>(async (hashes) =>
    hashes.some((each) => Buffer.compare(each, hash) === 0) ? [FOUND] : [],
  );
  const tokens = createTenantTokens(createTokenLookup(find, {} as Logger), NO_KEYS, DEFAULT_TENANT_LIMITS);
  const authenticate = tokens.authenticateOr(rejectOthers);

  const madeUp = Array.from({ length: MAX_WAITING }, (_, i) => authenticate(`Bearer weir_tt_${i}`));
  const real = authenticate(HEADER);
  await expect(authenticate("Bearer weir_tt_more")).rejects.toThrow("Too many tokens are waiting");

  expect(await real).toMatchObject({ principal: "tenants/acme/tokens/1" });
  for (const result of await Promise.all(madeUp)) expect(result).toHaveProperty("reason", "TOKEN_INVALID");
  expect(find).toHaveBeenCalledTimes(2);
});

test("any number of viewers share a look-up, and their calls end within a minute if another server revokes them", async () => {
  vi.useFakeTimers();
  const key = { id: crypto.randomUUID(), tenant: "acme", apiKeyHash: null, secret: hash, createdAt: 0n };
  const find = vi.fn<Parameters<typeof createViewerKeys>[0]>().mockResolvedValue([{ ...FOUND, key }]);
  const tokens = createTenantTokens(
    async () => undefined,
    createViewerKeys(find, {} as Logger),
    DEFAULT_TENANT_LIMITS,
  );
  const signals = await Promise.all(
    Array.from({ length: MAX_WAITING + 2 }, async (_, user) => {
      const grant = { filter: `ext.user = ${user}`, types: [], expiresAt: Date.now() + 600_000 };
      const header = `Bearer ${signViewerSecret(key, grant)}`;
      const viewer = (await tokens.authenticateOr(rejectOthers)(header)) as ViewerCaller;
      const call = new AbortController();
      tokens.watch(viewer, tailEvents, { signal: call.signal, abort: (reason) => call.abort(reason) });
      return call.signal;
    }),
  );
  expect(find).toHaveBeenCalledTimes(1);

  find.mockResolvedValue([]);
  await vi.advanceTimersByTimeAsync(31_000);

  for (const { reason } of signals) expect(String(reason)).toContain("The token is unknown");
});

test.each([
  [null, { types: ["order"] }],
  [FOUND.tenant, { tenant: "acme" }],
])(
  "a viewer on a server for tenants gets what its key allows, and is never taken for the operator (%#)",
  async (tenant, within) => {
    const key = {
      id: crypto.randomUUID(),
      tenant: tenant?.id ?? null,
      apiKeyHash: null,
      secret: hash,
      createdAt: 0n,
    };
    const keys = createViewerKeys(async () => [{ key, tenant, isHeld: false }], {} as Logger);
    const authenticate = createTenantTokens(
      async () => undefined,
      keys,
      DEFAULT_TENANT_LIMITS,
    ).authenticateOr(rejectOthers);
    const grant = { filter: "id = a", types: ["order"], expiresAt: Date.now() + 600_000 };

    const viewer = (await authenticate(`Bearer ${signViewerSecret(key, grant)}`)) as ViewerCaller;

    expect(viewer.within).toEqual(within);
    const context = { values: createContextValues().set(callerKey, viewer) };
    expect(() => tenantIdOf(context)).toThrow("not available with a viewer token");
    expect(() => hasScope(context, "events.read")).toThrow("not available with a viewer token");
    expectTypeOf(viewer).not.toHaveProperty("tenant");
    expectTypeOf(viewer).not.toExtend<Caller>();
  },
);
