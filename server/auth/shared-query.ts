import { Code, type ConnectError } from "@connectrpc/connect";
import { type Reason } from "#core/reason.ts";
import { conditionOf, isUndefinedObject } from "#postgres/db/errors.ts";
import { toConnectError } from "../rpc/errors.ts";

/** Options of {@link createSharedQuery}. */
export interface SharedQueryOptions<Input, Result> {
  /** Runs one statement for all who are waiting. */
  readonly run: (inputs: readonly Input[]) => Promise<Result>;
  /** The pause after each statement. */
  readonly pauseMs: number;
  /** Called for the first of a series of failures. */
  readonly onFailure: (error: unknown) => void;
}

/** The most requests that may wait for the next statement. */
export const MAX_WAITING = 1_000;

/**
 * Lets requests that are not yet authenticated share a statement, one at a time with a pause after each. Anybody can send
 * made-up tokens, and however many they send, the database gets no more than that.
 *
 * The returned function resolves with the result of a statement that starts after its call, or rejects with the
 * ConnectError UNAVAILABLE.
 */
export function createSharedQuery<Input, Result>(
  options: SharedQueryOptions<Input, Result>,
): (input: Input) => Promise<Result> {
  const waiting: (PromiseWithResolvers<Result> & { readonly input: Input })[] = [];
  let isRunning = false;
  let isFailing = false;

  async function run(): Promise<void> {
    isRunning = true;
    while (waiting.length > 0) {
      const batch = waiting.splice(0);
      try {
        const result = await options.run(batch.map(({ input }) => input));
        for (const { resolve } of batch) resolve(result);
        isFailing = false;
      } catch (error) {
        if (!isFailing) options.onFailure(error);
        isFailing = true;
        for (const { reject } of batch) reject(cannotCheck(error));
      }
      await new Promise((resume) => setTimeout(resume, options.pauseMs));
    }
    isRunning = false;
  }

  return async (input) => {
    if (waiting.length >= MAX_WAITING)
      throw unavailable("TOKEN_CAPACITY", "Too many tokens are waiting to be checked.");
    const waiter = { input, ...Promise.withResolvers<Result>() };
    waiting.push(waiter);
    if (!isRunning) void run();
    return await waiter.promise;
  };
}

/** The error for a token that only the database can verify, after a statement has failed with `cause` or taken too long. */
export function cannotCheck(cause?: unknown): ConnectError {
  const condition = isUndefinedObject(cause) ? "lacks a migration" : conditionOf(cause);
  return unavailable("DATABASE_UNAVAILABLE", `PostgreSQL ${condition}, so the token cannot be checked.`);
}

function unavailable(reason: Reason, problem: string): ConnectError {
  return toConnectError({
    code: Code.Unavailable,
    reason,
    message: `${problem} Retry later.`,
    retryAfterMs: 1_000,
  });
}
