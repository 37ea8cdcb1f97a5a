import { type ShareToken, type TokenFunction } from "./caller-token.ts";

// Only events with the same token share a request. If a function mints a new token on every call, a loop that publishes with
// one key would need a round trip for each event. So such a loop uses one of its tokens for all its events.

/** The events that one run of synchronous code has published. */
interface Burst {
  /** What the function returned for the first event. */
  readonly firstResult: ReturnType<TokenFunction>;
  readonly share: ReturnType<ShareToken>;
  /** Resolves with undefined unless the function mints tokens. */
  mintedClaims?: Promise<readonly string[] | undefined>;
}

/** The part of `node:async_hooks` that this file uses. */
interface AsyncHooks {
  AsyncResource: new (type: string, options: { requireManualDestroy: boolean }) => Record<symbol, unknown>;
  AsyncLocalStorage: new () => { run<T>(store: unknown, work: () => T): T; disable(): void };
}

const { process } = globalThis as { process?: { getBuiltinModule?(name: string): AsyncHooks | undefined } };

/** Returns undefined if this runtime cannot tell async contexts apart. Every event then keeps its own token. */
export function shareMintedTokens(getToken: TokenFunction): ShareToken | undefined {
  const hooks = process?.getBuiltinModule?.("node:async_hooks");
  if (hooks === undefined || !canTellContextsApart(hooks)) return undefined;
  let burst: Burst | undefined;
  return (result) => {
    if (burst === undefined) {
      burst = startBurst(result, hooks);
      queueMicrotask(() => (burst = undefined));
    } else if (result !== burst.firstResult) burst.mintedClaims ??= findMintedClaims(result, getToken);
    return burst.share;
  };
}

function startBurst(firstResult: Burst["firstResult"], hooks: AsyncHooks): Burst {
  let firstToken: string | undefined;
  let caller: { readonly context: readonly unknown[]; readonly token: string } | undefined;
  const burst: Burst = {
    firstResult,
    share(token) {
      // A cached token ends here, without the cost of reading the context.
      if (token === (firstToken ??= token) || burst.mintedClaims === undefined) return token;
      const context = readContext(hooks);
      if (caller === undefined || !isSame(caller.context, context)) caller = { context, token };
      const shared = caller.token;
      if (shared === token) return token;
      // A loop can also change its user within one context, in a variable or in the store. The other claims then differ too.
      return burst.mintedClaims.then((minted) =>
        minted && differingClaims(shared, token).every((name) => minted.includes(name)) ? shared : token,
      );
    },
  };
  return burst;
}

/**
 * Calls the function again at once, so both tokens are one caller's. Returns undefined if they are equal, and otherwise the
 * claims that can differ between that caller's tokens.
 */
async function findMintedClaims(
  result: ReturnType<TokenFunction>,
  getToken: TokenFunction,
): Promise<readonly string[] | undefined> {
  try {
    const [first, second] = await Promise.all([result, getToken()]);
    return first === second ? undefined : ["iat", "nbf", "exp", ...differingClaims(first, second)];
  } catch {
    return undefined;
  }
}

function differingClaims(a: string, b: string): string[] {
  const [left, right] = [claimsOf(a), claimsOf(b)];
  return Object.keys({ ...left, ...right }).filter(
    (name) => JSON.stringify(left[name]) !== JSON.stringify(right[name]),
  );
}

/** A token that is no JWT has none. */
function claimsOf(token: string): Record<string, unknown> {
  try {
    return Object(JSON.parse(atob(token.split(".")[1]!.replaceAll("-", "+").replaceAll("_", "/")))) as Record<
      string,
      unknown
    >;
  } catch {
    return {};
  }
}

/** Lists the stores of every AsyncLocalStorage. Node.js has no API for that, but keeps them in each new AsyncResource. */
function readContext({ AsyncResource }: AsyncHooks): readonly unknown[] {
  const resource = new AsyncResource("weir.publish", { requireManualDestroy: true });
  const context: unknown[] = [];
  for (const key of Object.getOwnPropertySymbols(resource)) {
    // Since Node.js 24, one map has all stores.
    if (key.description === "context_frame") context.push(...[...((resource[key] as []) ?? [])].flat());
    else if (!key.description?.includes("async_id")) context.push(key, resource[key]);
  }
  return context;
}

function canTellContextsApart(hooks: AsyncHooks): boolean {
  const storage = new hooks.AsyncLocalStorage();
  try {
    const [a, b] = [{}, {}].map((store) => storage.run(store, () => readContext(hooks)));
    return !isSame(a!, b!);
  } catch {
    return false;
  } finally {
    storage.disable();
  }
}

function isSame(a: readonly unknown[], b: readonly unknown[]): boolean {
  return a.length === b.length && a.every((value, index) => value === b[index]);
}
