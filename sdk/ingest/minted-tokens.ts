import { type ChooseToken, type TokenFunction, type TokenResult } from "./caller-token.ts";
import { type Claims, claimsOf, differingClaims } from "./jwt-claims.ts";

// A request has one token, and the events of a key are sent in order. If a token function mints a new token on every call, a
// loop that publishes with one key would therefore need a round trip for each event. To avoid that, an event is sent with an
// earlier event's token if all of this holds:
//
// 1. Both events belong to one burst, which means that they were published with no `await` between them.
// 2. Both were published in the same async context.
// 3. Both tokens are JWTs with the same claims, apart from the claims that change on every call, such as `jti`. A loop can change
//    its user without changing the context, so a token that does not show its user, such as an API key, is never shared.

/** The events that one run of synchronous code has published. */
interface Burst {
  /** What the token function returned for the first event. */
  readonly firstResult: TokenResult;
  readonly chooseToken: ChooseToken;
  /** The result of {@link findChangingClaims}. It is absent while the function keeps returning its first result. */
  changingClaims?: Promise<readonly string[] | undefined>;
}

/** A token that later events of its burst may use. */
interface Candidate {
  readonly token: string;
  readonly claims: Claims;
  readonly context: readonly unknown[];
}

/** The part of `node:async_hooks` that this file uses. */
interface AsyncHooks {
  AsyncResource: new (type: string, options: { requireManualDestroy: boolean }) => Record<symbol, unknown>;
  AsyncLocalStorage: new () => { run<T>(store: unknown, work: () => T): T; disable(): void };
}

/** These count whole seconds, so two calls in a row rarely show that they change. */
const TIME_CLAIMS = ["iat", "nbf", "exp"];

const { process } = globalThis as { process?: { getBuiltinModule?(name: string): AsyncHooks | undefined } };

/**
 * Returns a listener for the token function's calls that lets events share a JWT. Returns undefined if this runtime cannot tell
 * async contexts apart, in which case every event keeps its own token.
 */
export function shareMintedTokens(
  getToken: TokenFunction,
): ((result: TokenResult) => ChooseToken) | undefined {
  const hooks = process?.getBuiltinModule?.("node:async_hooks");
  if (hooks === undefined || !canTellContextsApart(hooks)) return undefined;
  let burst: Burst | undefined;
  return (result) => {
    if (burst === undefined) {
      burst = startBurst(result, hooks);
      // Jest's fake timers would hold back a callback of queueMicrotask, and the burst would never end.
      void Promise.resolve().then(() => (burst = undefined));
    } else if (result !== burst.firstResult) burst.changingClaims ??= findChangingClaims(result, getToken);
    return burst.chooseToken;
  };
}

function startBurst(firstResult: TokenResult, hooks: AsyncHooks): Burst {
  let firstToken: string | undefined;
  let candidate: Candidate | undefined;
  const burst: Burst = {
    firstResult,
    chooseToken(ownToken) {
      // A cached token ends here, without the cost of reading claims or the context.
      if (ownToken === (firstToken ??= ownToken) || burst.changingClaims === undefined) return ownToken;
      const claims = claimsOf(ownToken);
      if (claims === undefined) return ownToken;
      const context = readContext(hooks);
      if (candidate?.claims.sub !== claims.sub || !isSameContext(candidate.context, context))
        candidate = { token: ownToken, claims, context };
      const { token } = candidate;
      if (token === ownToken) return ownToken;
      const differing = differingClaims(candidate.claims, claims);
      return burst.changingClaims.then((changing) =>
        changing && differing.every((name) => changing.includes(name)) ? token : ownToken,
      );
    },
  };
  return burst;
}

/**
 * Finds the claims that change on every call, by calling the function again at once, which is for the same user as `result`.
 * Resolves with undefined unless the two tokens are different JWTs.
 */
async function findChangingClaims(
  result: TokenResult,
  getToken: TokenFunction,
): Promise<readonly string[] | undefined> {
  try {
    const tokens = await Promise.all([result, getToken()]);
    if (tokens[0] === tokens[1]) return undefined;
    const [first, second] = tokens.map(claimsOf);
    return first && second && [...TIME_CLAIMS, ...differingClaims(first, second)];
  } catch {
    return undefined;
  }
}

/** Lists the stores of every AsyncLocalStorage. Node.js has no API for that, but keeps them in each new AsyncResource. */
function readContext({ AsyncResource }: AsyncHooks): readonly unknown[] {
  const resource = new AsyncResource("weir.publish", { requireManualDestroy: true });
  const context: unknown[] = [];
  for (const key of Object.getOwnPropertySymbols(resource)) {
    // One map has all stores. A library that tracks contexts with async hooks adds a key of its own.
    if (key.description === "context_frame") context.push(...[...((resource[key] as []) ?? [])].flat());
    else if (!key.description?.includes("async_id")) context.push(key, resource[key]);
  }
  return context;
}

/** Checks that {@link readContext}, which reads private fields, works on this runtime. */
function canTellContextsApart(hooks: AsyncHooks): boolean {
  const storage = new hooks.AsyncLocalStorage();
  try {
    const [a, b] = [{}, {}].map((store) => storage.run(store, () => readContext(hooks)));
    return !isSameContext(a!, b!);
  } catch {
    return false;
  } finally {
    storage.disable();
  }
}

function isSameContext(a: readonly unknown[], b: readonly unknown[]): boolean {
  return a.length === b.length && a.every((value, index) => value === b[index]);
}
