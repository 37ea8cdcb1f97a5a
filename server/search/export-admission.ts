import { setTimeout as sleep } from "node:timers/promises";
import { Code, type ConnectError } from "@connectrpc/connect";
import { onAbort } from "../rpc/call.ts";
import { toConnectError } from "../rpc/errors.ts";
import { createSharedSemaphore, type Share } from "../tenants/shares.ts";
import { timeRead, type WorkMeter } from "../tenants/work.ts";

/** One export's right to read. Dispose of it when the export ends. */
export interface ExportTurns extends Disposable {
  /**
   * Passes batches on, reading each when the export may.
   *
   * @throws ConnectError STREAM_CAPACITY if a tenant's export gets no turn for its first batch.
   */
  inTurn<T>(batches: AsyncIterable<T>): AsyncIterable<T>;
}

/**
 * Admits an export.
 *
 * @throws ConnectError STREAM_CAPACITY if too many are running.
 */
export type AdmitExport = (share: Share, work: WorkMeter, signal: AbortSignal) => Promise<ExportTurns>;

/** An open export holds a batch in memory, so tenants can have only so many for each permit. */
const OPEN_PER_PERMIT = 8;
const PERMIT_WAIT_MS = 1_000;
const RETRY_AFTER_MS = 10_000;

/**
 * Lets `concurrency` exports read at once. The operator's export keeps its permit until it ends. A tenant's has one only
 * while it reads a batch, so a client that is slow to take the events keeps nobody waiting.
 */
export function createExportAdmission(concurrency: number, tenantsOnly: boolean): AdmitExport {
  const maxOpen = concurrency * OPEN_PER_PERMIT;
  const reading = createSharedSemaphore({ concurrency, queue: maxOpen, waitMs: PERMIT_WAIT_MS }, tenantsOnly);
  const open = createSharedSemaphore({ concurrency: maxOpen, queue: 0, waitMs: 0 }, true);

  return async (share, work, signal) => {
    const permit = await (share === "operator" ? reading : open).permitsOf(share).acquire(signal);
    if (permit === undefined) throw capacityReached();
    // If the client is gone, the export's generator may never be resumed.
    onAbort(signal, () => permit[Symbol.dispose]());
    let hasRead = false;

    async function readNext<T>(batches: AsyncIterator<T>): Promise<IteratorResult<T>> {
      for (let pauseMs = 0; ; pauseMs = PERMIT_WAIT_MS) {
        const waitMs = Math.max(pauseMs, work.readWaitMs());
        if (waitMs > 0) await sleep(waitMs, undefined, { signal });
        using turn = await reading.permitsOf(share).acquire(signal);
        if (turn === undefined && !hasRead) throw capacityReached();
        if (turn === undefined) continue;
        hasRead = true;
        using _ = timeRead(work);
        return await batches.next();
      }
    }

    return {
      inTurn<T>(batches: AsyncIterable<T>): AsyncIterable<T> {
        if (share === "operator") return batches;
        const source = batches[Symbol.asyncIterator]();
        const paced = {
          next: () => readNext(source),
          ...(source.return && { return: source.return.bind(source) }),
        };
        return { [Symbol.asyncIterator]: () => paced };
      },
      [Symbol.dispose]: () => permit[Symbol.dispose](),
    };
  };
}

function capacityReached(): ConnectError {
  return toConnectError({
    code: Code.Unavailable,
    reason: "STREAM_CAPACITY",
    message: "Too many concurrent exports and aggregations. Retry after one has finished.",
    metadata: { setting: "WEIR_SEARCH_EXPORTS" },
    retryAfterMs: RETRY_AFTER_MS,
  });
}
