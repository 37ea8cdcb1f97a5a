import { DAY_MS } from "#core/time-units.ts";
import { repeat } from "#runtime/periodic.ts";
import { type Service } from "#runtime/service.ts";
import { cannotCheck, createSharedQuery } from "./shared-query.ts";

/** A copy in memory of a small table that admits publishers, so that ingest does not need PostgreSQL (invariant 3). */
export interface LastLoaded<T> extends Service {
  /** The copy, while PostgreSQL keeps confirming it. */
  readonly current: T | undefined;
  /** The copy, even if PostgreSQL has been unavailable since, for at most a day. Good only for publishing. */
  readonly last: T | undefined;
  /** How long ago the copy was loaded. Infinity if it never was. */
  readonly ageMs: number;
  /**
   * Loads a copy that has every change made before this call. Concurrent calls share a statement.
   *
   * @throws ConnectError UNAVAILABLE if it cannot, or not within a few seconds.
   */
  reload(): Promise<T>;
}

/** Options of {@link createLastLoaded}. */
export interface LastLoadedOptions<T> {
  /** The name of the service. */
  readonly name: string;
  readonly load: () => Promise<T>;
  /** Called for the first of a series of failures. */
  readonly onFailure: (error: unknown) => void;
}

const RELOAD_MS = 10_000;
/** A copy of this age is not current, even if no load has failed: one may be hanging. */
const CURRENT_MS = 30_000;
/** The same as for an issuer's keys. */
const MAX_AGE_MS = DAY_MS;
/** Limits a server to ten loads a second, whatever requests it gets. */
const PAUSE_MS = 100;
const MAX_WAIT_MS = 5_000;

/** Creates the copy. While its service runs, it is loaded again every ten seconds. Ages use the monotonic clock. */
export function createLastLoaded<T>({ name, load, onFailure }: LastLoadedOptions<T>): LastLoaded<T> {
  let value: T | undefined;
  let loadedAt = -Infinity;
  let hasFailed = false;
  const age = (): number => performance.now() - loadedAt;

  const query = createSharedQuery<void, T>({
    async run() {
      const startedAt = performance.now();
      try {
        value = await load();
      } catch (error) {
        hasFailed = true;
        throw error;
      }
      [loadedAt, hasFailed] = [startedAt, false];
      return value;
    },
    pauseMs: PAUSE_MS,
    onFailure,
  });

  function reload(): Promise<T> {
    const { promise, resolve, reject } = Promise.withResolvers<T>();
    const timer = setTimeout(() => reject(cannotCheck()), MAX_WAIT_MS).unref();
    query().then(resolve, reject);
    return promise.finally(() => clearTimeout(timer));
  }

  return {
    name,
    // The server also starts without PostgreSQL, and a request that comes before the first copy waits for it.
    ready: Promise.resolve(),
    // A load is not awaited, so that one that hangs does not delay the shutdown.
    run: (signal) =>
      repeat({ name: `Loading ${name}`, intervalMs: RELOAD_MS, signal }, () => void reload().catch(() => {})),
    get current() {
      return !hasFailed && age() < CURRENT_MS ? value : undefined;
    },
    get last() {
      return age() < MAX_AGE_MS ? value : undefined;
    },
    get ageMs() {
      return age();
    },
    reload,
  };
}
