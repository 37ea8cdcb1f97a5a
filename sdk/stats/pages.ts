import { type Client } from "@connectrpc/connect";
import { type ExportEventsResponse, type SearchService, Summary } from "../gen/weir/v1/search_pb.ts";
import { startCall } from "../rpc/call.ts";
import { weirErrorOf } from "../rpc/error.ts";
import { backoffMs, isRetryable } from "../rpc/retry.ts";
import { pause } from "../timers.ts";

/** Some events, and where the rest continue. */
export type Page = Pick<ExportEventsResponse, "events" | "nextPageToken" | "searchedTo"> & {
  readonly storingBehind?: boolean;
};

/** Reads all matching events, each once, and resumes after a transient failure. */
export interface PageReader {
  /** Newest first, with data. */
  exportEvents(filter: string): AsyncIterable<Page>;
  /** Without data. */
  searchEvents(filter: string, orderBy: "time" | "time desc", pageSize: number): AsyncIterable<Page>;
}

/** Consecutive attempts without progress before giving up. */
const MAX_ATTEMPTS = 7;

/** The loops throw the signal's reason once it aborts. `hasFreshTokens` means that each call gets a new token. */
export function createPageReader(
  search: Client<typeof SearchService>,
  hasFreshTokens: boolean,
  signal: AbortSignal | undefined,
): PageReader {
  const options = signal === undefined ? {} : { signal };

  async function* resuming(open: (pageToken: string) => AsyncIterable<Page>): AsyncIterable<Page> {
    for (let [pageToken, attempts] = ["", 0]; ;) {
      try {
        for await (const page of open(pageToken)) {
          // A report of the backlog is no progress, and every retry would repeat it.
          if (!page.storingBehind) [pageToken, attempts] = [page.nextPageToken, 0];
          yield page;
          signal?.throwIfAborted();
        }
        return;
      } catch (error) {
        signal?.throwIfAborted();
        attempts += 1;
        const failure = weirErrorOf(error);
        if (failure === undefined || !isRetryable(failure, { hasFreshTokens }) || attempts === MAX_ATTEMPTS)
          throw error;
        await pause(backoffMs(attempts, failure.retryAfterMs), signal);
      }
    }
  }

  return {
    exportEvents: (filter) =>
      resuming(async function* (pageToken) {
        signal?.throwIfAborted();
        const call = startCall(signal, 0);
        const request = { filter, orderBy: "time desc", pageToken, allowPartial: true };
        try {
          yield* search.exportEvents(
            { ...request, waitForStoring: true },
            { signal: call.signal, timeoutMs: 0 },
          );
        } finally {
          // Leaving the loop early does not end a stream, and the server allows only a few exports.
          call.cancel();
        }
      }),
    searchEvents: (filter, orderBy, pageSize) =>
      resuming(async function* (firstToken) {
        const request = { filter, orderBy, pageSize, summaries: [Summary.NONE], allowPartial: true };
        let pageToken = firstToken;
        do {
          const page = await search.searchEvents({ ...request, pageToken }, options);
          yield page;
          pageToken = page.nextPageToken;
        } while (pageToken !== "");
      }),
  };
}
