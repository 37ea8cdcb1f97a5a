import { type MessageInitShape } from "@bufbuild/protobuf";
import { type Client, Code, ConnectError } from "@connectrpc/connect";
import { startCall, TRUNCATED } from "../rpc/call.ts";
import { type WeirError, weirErrorOf } from "../rpc/error.ts";
import {
  type TailEventsRequestSchema,
  type TailEventsResponse,
  type TailService,
} from "../gen/weir/v1/tail_pb.ts";

/**
 * Yields the messages of one TailEvents call on demand, and then the reason why it ended. It never throws. The call also ends when
 * the signal aborts, or after a wait of `silenceMs` for a message, because a connection to a vanished peer reports no error.
 */
export async function* readTailStream(
  service: Client<typeof TailService>,
  request: MessageInitShape<typeof TailEventsRequestSchema>,
  { silenceMs, signal }: { readonly silenceMs: number; readonly signal: AbortSignal },
): AsyncIterable<TailEventsResponse["message"] | { readonly case: "end"; readonly value: WeirError }> {
  const call = startCall(signal, 0);
  const onSilence = (): void =>
    call.cancel(new ConnectError("The server stopped sending heartbeats.", Code.Unavailable));
  let timer = setTimeout(onSilence, silenceMs);
  let end = new ConnectError(TRUNCATED, Code.Unavailable);
  try {
    for await (const { message } of service.tailEvents(request, { signal: call.signal, timeoutMs: 0 })) {
      clearTimeout(timer);
      yield message;
      timer = setTimeout(onSilence, silenceMs);
    }
  } catch (error) {
    end = call.fail(error);
  } finally {
    clearTimeout(timer);
    call.cancel();
  }
  yield { case: "end", value: weirErrorOf(end)! };
}
