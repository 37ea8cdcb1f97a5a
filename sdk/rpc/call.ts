import { Code, ConnectError } from "@connectrpc/connect";
import { createDeadlineSignal, createLinkedAbortController } from "@connectrpc/connect/protocol";

/** The lifetime of one call. */
export interface Call {
  /** Aborts when the caller's signal does, at the timeout, and when the call ends. */
  readonly signal: AbortSignal;
  end(): void;
  /** Ends the call, and returns the error to throw. An earlier abort takes precedence, because it is the cause. */
  fail(reason: unknown): ConnectError;
}

/** Starts a call's clock. A timeout of 0 means none. */
export function startCall(callerSignal: AbortSignal | undefined, timeoutMs: number): Call {
  const deadline = createDeadlineSignal(timeoutMs || undefined);
  const controller = createLinkedAbortController(callerSignal, deadline.signal);
  const { signal } = controller;
  const end = (): void => {
    deadline.cleanup();
    controller.abort();
  };
  return {
    signal,
    end,
    fail(reason) {
      const error = signal.aborted
        ? ConnectError.from(signal.reason, Code.Canceled)
        : ConnectError.from(reason);
      end();
      return error;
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
    call.end();
  }
}
