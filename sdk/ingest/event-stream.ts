import { type Client, Code, ConnectError } from "@connectrpc/connect";
// oxlint-disable-next-line no-restricted-imports -- Only node.ts loads this file.
import { createConnectTransport } from "@connectrpc/connect-node";
import { IngestService } from "../gen/weir/v1/ingest_pb.ts";
import { TRUNCATED } from "../rpc/call.ts";
import { normalizeRequest } from "../rpc/request.ts";
import { createService } from "../rpc/service.ts";
import { checkWellFormed, type ClientOptions, createTransport } from "../rpc/transport.ts";

/** A stream has no timeout by default, so only a ping notices a connection that has died silently. */
const PING_INTERVAL_MS = 30_000;
/** Node's default of 10 MB is less than the largest event that a server can be set to accept. */
const MAX_SESSION_MEMORY_MB = 64;

/** Node's error codes for a peer that does not speak HTTP/2, without and with TLS. */
const NO_HTTP2: readonly unknown[] = ["ERR_HTTP2_ERROR", "ERR_SSL_TLSV1_ALERT_NO_APPLICATION_PROTOCOL"];

/**
 * Returns `streamEvents` for Node.js. Its calls share one HTTP/2 connection, which keeps the process alive only while a
 * stream is open.
 *
 * Each request waits for the server's credit. If the requests throw, or one cannot be encoded, the error is thrown after
 * the responses to those that were sent.
 */
export function createStreamEvents(
  clientOptions: ClientOptions,
): Client<typeof IngestService>["streamEvents"] {
  const transport = createTransport(clientOptions, (baseUrl) =>
    createConnectTransport({
      baseUrl,
      httpVersion: "2",
      acceptCompression: [],
      pingIntervalMs: PING_INTERVAL_MS,
      nodeOptions: { maxSessionMemory: MAX_SESSION_MEMORY_MB },
    }),
  );
  const { streamEvents } = createService(IngestService, transport, clientOptions);

  return async function* (requests, options) {
    let credit = 0;
    let hasEnded = false;
    let wake = (): void => {};
    let failure: { readonly error: unknown } | undefined;

    async function* withinCredit(): typeof requests {
      try {
        for await (const request of requests) {
          checkWellFormed(request);
          while (credit === 0 && !hasEnded) await new Promise<void>((resolve) => (wake = resolve));
          if (hasEnded) return;
          credit -= 1;
          yield normalizeRequest(IngestService.method.streamEvents.input, request);
        }
      } catch (error) {
        failure = { error };
      }
    }

    const timeoutMs = options?.timeoutMs ?? 0;
    try {
      for await (const response of streamEvents(withinCredit(), { ...options, timeoutMs })) {
        credit += response.credit;
        wake();
        yield response;
      }
    } catch (error) {
      throw error instanceof ConnectError && !options?.signal?.aborted ? explain(error) : error;
    } finally {
      hasEnded = true;
      wake();
    }
    if (failure) throw failure.error;
  };
}

/** Rewords the failures of a connection that Node.js and Connect report as a protocol error or as the caller's doing. */
function explain(error: ConnectError): ConnectError {
  const { cause, code, isWireError, rawMessage } = error;
  if (NO_HTTP2.includes((cause as { readonly code?: unknown } | undefined)?.code)) {
    const message =
      "StreamEvents needs HTTP/2. Check baseUrl and any proxy in front of Weir, or use weir.publisher().";
    return new ConnectError(message, Code.Unimplemented, undefined, undefined, cause);
  }
  if (isWireError || (code !== Code.Canceled && rawMessage !== TRUNCATED)) return error;
  const message = `${TRUNCATED} Send every event that has no result again.`;
  return new ConnectError(message, Code.Unavailable, undefined, undefined, error);
}
