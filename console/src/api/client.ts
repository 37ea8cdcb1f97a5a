import { Code, ConnectError, type Transport } from "@connectrpc/connect";
import { MutationCache, QueryCache, QueryClient } from "@tanstack/react-query";

import { weirErrorOf } from "#sdk/index.ts";
import { createTransport } from "#sdk/rpc/transport.ts";
import { expireSession, session } from "../auth/session.ts";
import { API_URL } from "./environment.ts";
import { isNotFound, limitDelayOf } from "./errors.ts";

const currentToken = (): string => session.get()?.token ?? "";
const sdkTransport = createTransport({ baseUrl: API_URL, token: currentToken, timeoutMs: 30_000 });

/** The SDK's transport with the session's token. If the server rejects the token, the user is asked to sign in again. */
export const transport: Transport = {
  unary: (...args) => watchForExpiry(() => sdkTransport.unary(...args)),
  stream: (...args) => watchForExpiry(() => sdkTransport.stream(...args)),
};

async function watchForExpiry<T>(call: () => Promise<T>): Promise<T> {
  const token = currentToken();
  try {
    return await call();
  } catch (error) {
    const { code, rawMessage } = ConnectError.from(error);
    if (code === Code.Unauthenticated)
      expireSession(token, rawMessage, weirErrorOf(error)?.reason === "TOKEN_EXPIRED");
    throw error;
  }
}

/** A read that exceeded a limit waits this long at most. A longer delay is shown instead. */
const MAX_SILENT_WAIT_MS = 3000;

/** The cache of all queries. A successful mutation refreshes what is on screen, unless its `meta` has `changesNothing`. */
export const queryClient: QueryClient = new QueryClient({
  // A page must not go on showing what has been deleted, or offer actions on it.
  queryCache: new QueryCache({
    onError: (error, query) => isNotFound(error) && query.setState({ data: undefined }),
  }),
  mutationCache: new MutationCache({
    onSuccess(_data, _variables, _result, { meta }) {
      if (!meta?.["changesNothing"]) void queryClient.invalidateQueries();
    },
  }),
  defaultOptions: {
    queries: {
      // Weir may be on this machine, so being offline is no reason to pause.
      networkMode: "always",
      refetchOnWindowFocus: false,
      gcTime: 60_000,
      retry: (failures, error) =>
        failures < 1 &&
        (ConnectError.from(error).code === Code.Unavailable ||
          (limitDelayOf(error) ?? Infinity) <= MAX_SILENT_WAIT_MS),
      retryDelay: (_, error) => Math.max(1000, limitDelayOf(error) ?? 0),
    },
    mutations: { networkMode: "always" },
  },
});

session.subscribe(() => {
  const current = session.get();
  if (current === undefined) queryClient.clear();
  else if (current.rejection === undefined)
    void queryClient.refetchQueries({ type: "active", predicate: ({ state }) => state.status === "error" });
});
