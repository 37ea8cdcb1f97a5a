import { afterEach, beforeEach, expect, onTestFinished, test, vi } from "vitest";
import { API_KEY_PREFIX } from "#core/api-keys.ts";
import { type LoadedKey } from "#postgres/keys/keys.ts";
import { silentLogger } from "#runtime/log.ts";
import { type Access } from "../auth/scopes.ts";
import { createSecret } from "../auth/secrets.ts";
import { MAX_WAITING } from "../auth/shared-query.ts";
import { reasonOf } from "../rpc/errors.ts";
import { createKeyVerifier } from "./verifier.ts";

const HOUR_MS = 3_600_000;
const { secret, hash } = createSecret(API_KEY_PREFIX);
const key = {
  id: "billing",
  hash,
  scopes: ["events.write", "events.read"],
  description: "",
  createdAt: 0n,
  expiresAt: null,
  lastUsedAt: null,
};
const LOADED: readonly LoadedKey[] = [{ key, isHeld: false }];
const OK = "apiKeys/billing";

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

async function start(first = LOADED) {
  const load = vi.fn<() => Promise<readonly LoadedKey[]>>().mockResolvedValue(first);
  const verifier = createKeyVerifier({ load, onUse() {}, hasJwt: false, log: silentLogger });
  const stop = new AbortController();
  onTestFinished(() => stop.abort());
  void verifier.service.run(stop.signal);
  await vi.advanceTimersByTimeAsync(1_000);
  const authenticate = verifier.authenticateOr(undefined);
  /** Resolves with the principal, or the reason for a rejection. */
  const send = (access: Access, token = secret): Promise<string | undefined> =>
    authenticate(`Bearer ${token}`, access).then(
      (each) => ("reason" in each ? each.reason : each.principal),
      reasonOf,
    );
  return {
    load,
    verifier,
    send,
    outcome: async (access: Access, token?: string) => {
      const sent = send(access, token);
      await vi.advanceTimersByTimeAsync(6_000);
      return sent;
    },
    open: (access: Access): AbortSignal => {
      const call = new AbortController();
      verifier.watch(key, access, { signal: call.signal, abort: (reason) => call.abort(reason) });
      return call.signal;
    },
  };
}

test.each(["events.write", "events.read"] as const)(
  "a key that another server deletes stops within a minute, also in an open call for %s",
  async (access) => {
    const { load, outcome, open } = await start();
    const call = open(access);
    await vi.advanceTimersByTimeAsync(16_000);
    expect(call.aborted).toBe(false);

    load.mockResolvedValue([]);
    await vi.advanceTimersByTimeAsync(59_000);

    expect(reasonOf(call.reason as never)).toBe("TOKEN_INVALID");
    expect(await outcome(access)).toBe("TOKEN_INVALID");
  },
);

test.each([
  ["fails", () => Promise.reject(new Error("The database is down"))],
  ["hangs", () => new Promise<never>((_, reject) => setTimeout(reject, 600_000))],
])("while loading %s, the last keys only publish, and for a day", async (_, then) => {
  const { load, verifier, outcome, open } = await start();
  const [publishing, reading] = [open("events.write"), open("events.read")];
  load.mockImplementation(then);
  await vi.advanceTimersByTimeAsync(59_000);

  expect(reasonOf(reading.reason as never)).toBe("DATABASE_UNAVAILABLE");
  expect(await outcome("events.read")).toBe("DATABASE_UNAVAILABLE");
  expect(await outcome("events.write", `${API_KEY_PREFIX}other`)).toBe("DATABASE_UNAVAILABLE");
  await vi.advanceTimersByTimeAsync(23 * HOUR_MS);
  expect([await outcome("events.write"), publishing.aborted, await verifier.probe()]).toEqual([
    OK,
    false,
    undefined,
  ]);

  await vi.advanceTimersByTimeAsync(HOUR_MS);
  expect(await outcome("events.write")).toBe("DATABASE_UNAVAILABLE");
  expect(publishing.aborted).toBe(true);
});

test("a key can do everything as soon as the database is back", async () => {
  const { load, outcome } = await start();
  load.mockRejectedValueOnce(new Error("The database is down"));
  await vi.advanceTimersByTimeAsync(10_000);
  expect(await outcome("events.read")).toBe(OK);
});

test("a known key costs no load", async () => {
  const { load, send } = await start();
  for (const access of ["events.write", "events.read"] as const) expect(await send(access)).toBe(OK);
  expect(load).toHaveBeenCalledTimes(1);
});

test("a flood of wrong keys costs ten loads a second, and a new key works in the middle of it", async () => {
  const { load, send } = await start([]);
  const flood = async (): Promise<Set<string | undefined>> => {
    const sent = Array.from({ length: MAX_WAITING + 2 }, (_, i) => send("events.write", API_KEY_PREFIX + i));
    await vi.advanceTimersByTimeAsync(100);
    return new Set(await Promise.all(sent));
  };
  load.mockClear();
  expect(await flood()).toEqual(new Set(["TOKEN_INVALID", "TOKEN_CAPACITY"]));

  load.mockResolvedValue(LOADED);
  await flood();
  const flooding = flood();
  expect(await send("events.write")).toBe(OK);
  await flooding;
  expect(load.mock.calls.length).toBeLessThanOrEqual(4);
});
