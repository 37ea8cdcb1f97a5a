import { setTimeout as sleep } from "node:timers/promises";
import { Code, type ConnectError } from "@connectrpc/connect";
import { countDown, createSemaphore } from "#runtime/semaphore.ts";
import { onAbort } from "../rpc/call.ts";
import { toConnectError } from "../rpc/errors.ts";
import { createSharedSemaphore, type Share } from "../tenants/shares.ts";
import { timeRead, type WorkMeter } from "../tenants/work.ts";
import { AGGREGATION_WAIT_MS, aggregationWaitMs } from "./aggregate-wait.ts";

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
 * Admits an export, which is the default, or an aggregation. An export waits for a second, and an aggregation for its
 * {@link aggregationWaitMs}.
 *
 * @throws ConnectError STREAM_CAPACITY if too many are running.
 */
export type AdmitExport = (
  share: Share,
  work: WorkMeter,
  signal: AbortSignal,
  kind?: "export" | "aggregation",
) => Promise<ExportTurns>;

/** An open export holds a batch in memory, so tenants can have only so many for each permit. */
const OPEN_PER_PERMIT = 8;
const PERMIT_WAIT_MS = 1_000;
/** Enough for five dashboards. A call that waits holds only its request. */
const MAX_WAITING_AGGREGATIONS = 100;
const RETRY_AFTER_MS = 10_000;

/**
 * Lets `concurrency` exports read at once. The operator's export keeps its permit until it ends. A tenant's has one only
 * while it reads a batch, so a client that is slow to take the events keeps nobody waiting.
 *
 * The operator's aggregations have a queue of their own, and take only three quarters of the permits. So tenants and exports
 * do not wait behind a dashboard.
 */
export function createExportAdmission(concurrency: number, tenantsOnly: boolean): AdmitExport {
  const maxOpen = concurrency * OPEN_PER_PERMIT;
  const reading = createSharedSemaphore({ concurrency, queue: maxOpen, waitMs: PERMIT_WAIT_MS }, tenantsOnly);
  const queue = { queue: MAX_WAITING_AGGREGATIONS, waitMs: 0 };
  const open = createSharedSemaphore({ concurrency: maxOpen, ...queue }, true);
  const operatorAggregations = createSemaphore({ concurrency: Math.ceil(concurrency * 0.75), ...queue });

  return async (share, work, signal, kind = "export") => {
    const waitLeftMs = countDown(kind === "aggregation" ? aggregationWaitMs(share) : 0);
    const acquireReading = (waitMs: number): Promise<Disposable | undefined> =>
      reading.permitsOf(share).acquire(signal, "soon", Math.max(waitMs, PERMIT_WAIT_MS));

    using acquired = new DisposableStack();
    const keep = (permit: Disposable | undefined): void => {
      if (acquired.use(permit) === undefined) throw capacityReached();
    };
    if (share !== "operator") keep(await open.permitsOf(share).acquire(signal, "soon", waitLeftMs()));
    else {
      if (kind === "aggregation") keep(await operatorAggregations.acquire(signal, "soon", waitLeftMs()));
      keep(await acquireReading(waitLeftMs()));
    }
    const permits = acquired.move();
    // If the client is gone, the export's generator may never be resumed.
    onAbort(signal, () => permits.dispose());
    let hasRead = false;

    async function readNext<T>(batches: AsyncIterator<T>): Promise<IteratorResult<T>> {
      for (let pauseMs = 0; ; pauseMs = PERMIT_WAIT_MS) {
        const waitMs = Math.max(pauseMs, work.readWaitMs());
        if (waitMs > 0) await sleep(waitMs, undefined, { signal });
        // A call that has begun keeps its place in the queue for at least as long as a new one.
        using turn = await acquireReading(hasRead ? AGGREGATION_WAIT_MS : waitLeftMs());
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
      [Symbol.dispose]: () => permits.dispose(),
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
