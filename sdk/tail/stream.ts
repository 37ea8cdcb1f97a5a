import { type MessageInitShape } from "@bufbuild/protobuf";
import { type Client, Code, ConnectError } from "@connectrpc/connect";
import { type WeirError, weirErrorOf } from "../rpc/error.ts";
import {
  type TailEventsRequestSchema,
  type TailEventsResponse,
  type TailService,
} from "../gen/weir/v1/tail_pb.ts";

/** What a stream of events gives next: a message, or why it has ended. */
export type StreamResult =
  | { readonly message: TailEventsResponse["message"]; readonly end?: undefined }
  | { readonly end: WeirError };

/** One stream of events, from its request to its end. */
export interface TailStream {
  /** The next message, which is asked for now and not before. Never rejects. */
  next(): Promise<StreamResult>;
  close(): void;
}

/**
 * Opens a stream. It ends where the signal is raised, and where nothing is heard for `silenceMs` while a message is waited
 * for: a connection whose other side has vanished says nothing by itself.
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
        return done === true ? endOf("The stream ended without a reason.") : { message: value.message };
      } catch (error) {
        return isSilent
          ? endOf("Nothing was heard from the server, not even a heartbeat.")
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
