import { Code, ConnectError } from "@connectrpc/connect";

/** The message of the error for a response that lacks its end. */
export const TRUNCATED = "The stream ended unexpectedly.";

/** How Connect reports a response that ends within a frame, or between two. The code differs between its transports. */
const CONNECT_TRUNCATED = /^(?:protocol error: )?(?:incomplete envelope|missing EndStreamResponse)$/;

/** The lifetime of one call. */
export interface Call {
  /** Aborts when the caller's signal does, at the timeout, and when the call is cancelled or fails. */
  readonly signal: AbortSignal;
  /** Stops the clock of a call that is complete. */
  end(): void;
  cancel(reason?: unknown): void;
  /** Cancels the call, and returns the error to throw. An earlier abort takes precedence, because it is the cause. */
  fail(reason: unknown): ConnectError;
}

/** Starts a call's clock. A timeout of 0 means none. */
export function startCall(callerSignal: AbortSignal | undefined, timeoutMs: number): Call {
  const controller = new AbortController();
  const { signal } = controller;
  const onTimeout = (): void => cancel(new ConnectError("the operation timed out", Code.DeadlineExceeded));
  const onCallerAbort = (): void => cancel(callerSignal?.reason);
  const timer = timeoutMs === 0 ? undefined : setTimeout(onTimeout, timeoutMs);
  function end(): void {
    clearTimeout(timer);
    callerSignal?.removeEventListener("abort", onCallerAbort);
  }
  function cancel(reason?: unknown): void {
    end();
    controller.abort(reason);
  }
  if (callerSignal?.aborted) onCallerAbort();
  else callerSignal?.addEventListener("abort", onCallerAbort);
  return {
    signal,
    end,
    cancel,
    fail(reason) {
      if (signal.aborted) return ConnectError.from(signal.reason, Code.Canceled);
      cancel();
      const error = ConnectError.from(reason);
      return CONNECT_TRUNCATED.test(error.rawMessage) ? new ConnectError(TRUNCATED) : error;
    },
  };
}

/** Yields a call's messages until it is aborted. The call ends with the loop. */
export async function* readDuring<T>(call: Call, messages: AsyncIterable<T>): AsyncIterable<T> {
  try {
    for await (const message of messages) {
      call.signal.throwIfAborted();
      yield message;
    }
    call.signal.throwIfAborted();
  } catch (error) {
    throw call.fail(error);
  } finally {
    call.cancel();
  }
}
