import { type MessageInitShape } from "@bufbuild/protobuf";
import { type Client, Code, ConnectError } from "@connectrpc/connect";
import { type WeirError, weirErrorOf } from "../rpc/error.ts";
import {
  type TailEventsRequestSchema,
  type TailEventsResponse,
  type TailService,
} from "../gen/weir/v1/tail_pb.ts";

/** The next message of a stream, or the reason why it ended. */
export type StreamResult =
  | { readonly message: TailEventsResponse["message"]; readonly end?: undefined }
  | { readonly end: WeirError };

/** A single TailEvents call. */
export interface TailStream {
  /** Reads the next message on demand. Never rejects. */
  next(): Promise<StreamResult>;
  close(): void;
}

/**
 * Opens a stream. It ends when the signal aborts, or when `next` has waited `silenceMs` for a message, because a
 * connection to a vanished peer reports no error.
 */
export function openTailStream(
  service: Client<typeof TailService>,
  request: MessageInitShape<typeof TailEventsRequestSchema>,
  { silenceMs, signal }: { readonly silenceMs: number; readonly signal: AbortSignal },
): TailStream {
  const call = new AbortController();
  const close = (): void => {
    signal.removeEventListener("abort", close);
    call.abort();
  };
  signal.addEventListener("abort", close);
  if (signal.aborted) close();
  const messages = service.tailEvents(request, { signal: call.signal, timeoutMs: 0 })[Symbol.asyncIterator]();
  return {
    close,
    async next() {
      let isSilent = false;
      const timer = setTimeout(() => {
        isSilent = true;
        close();
      }, silenceMs);
      try {
        const { done, value } = await messages.next();
        return done === true ? endOf("The stream ended unexpectedly.") : { message: value.message };
      } catch (error) {
        return isSilent
          ? endOf("The server stopped sending heartbeats.")
          : { end: weirErrorOf(ConnectError.from(error))! };
      } finally {
        clearTimeout(timer);
      }
    },
  };
}

function endOf(message: string): StreamResult {
  return { end: weirErrorOf(new ConnectError(message, Code.Unavailable))! };
}
