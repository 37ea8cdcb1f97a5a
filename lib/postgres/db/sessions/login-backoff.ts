import pg from "pg";

import { classify, isOutOfSlots } from "../errors.ts";

const FIRST_DELAY_MS = 100;
/** Short, because it adds to the backoff of the loop that needs the connection. */
const MAX_DELAY_MS = 2_000;
/** After this long without an attempt, earlier failures no longer count. */
const FORGET_AFTER_MS = 10_000;

/** An exponential backoff that several callers share. */
class Backoff {
  /** The cause of the last failure. */
  error: Error | undefined;
  #delayMs = 0;
  #since = -Infinity;

  get isWaiting(): boolean {
    return performance.now() - this.#since < this.#delayMs;
  }

  /** Restarts the wait, so that other callers do not make the same attempt. */
  beginAttempt(): void {
    if (performance.now() - this.#since > FORGET_AFTER_MS) this.reset();
    this.#since = performance.now();
  }

  fail(error?: Error): void {
    this.error = error;
    this.#delayMs = Math.min(MAX_DELAY_MS, 2 * this.#delayMs || FIRST_DELAY_MS);
    this.#since = performance.now();
  }

  reset(): void {
    this.#delayMs = 0;
  }
}

/** The backoffs that all pools with the same URL share. */
interface SharedBackoffs {
  /** Delays logins after one was rejected. */
  readonly rejected: Backoff;
  /** Delays replacing read-only connections. It does not delay logins, because reads must still work. */
  readonly readOnly: Backoff;
  wasLastLoginReadOnly?: boolean;
}

const backoffsByUrl = new Map<string, SharedBackoffs>();
const urlsByClient = new WeakMap<pg.ClientBase, string>();
const keptReadOnly = new WeakSet<pg.ClientBase>();

function backoffsOf(url: string): SharedBackoffs {
  return backoffsByUrl.getOrInsertComputed(url, () => ({ rejected: new Backoff(), readOnly: new Backoff() }));
}

/** The logins of one pool. */
export interface Logins {
  /** The class of its connections. During a backoff, they fail with the last error and do not contact the server. */
  readonly Client: typeof pg.Client;
  /** How long the last successful login took, or 0. */
  lastMs: number;
  /** Is called when a login fails for lack of connection slots. */
  onNoSlot?: (error: Error) => void;
  /** Ends the backoffs. */
  reset(): void;
}

/** Makes a pool's failed logins back off. Network errors do not count, so a server that returns is used at once. */
export function createLogins(url: string, Base: typeof pg.Client): Logins {
  // Not shared, because a pool that was refused must not delay the control connection.
  const noSlot = new Backoff();

  function logIn(client: pg.Client, done: (error?: Error) => void): void {
    const shared = backoffsOf(url);
    const backoffs = [shared.rejected, noSlot];
    const waiting = backoffs.find(({ isWaiting }) => isWaiting);
    if (waiting !== undefined) return void setImmediate(done, waiting.error);
    for (const backoff of backoffs) backoff.beginAttempt();
    const startedAt = performance.now();
    let isReadOnly = false;
    client.connection.on("parameterStatus", (status: Record<"parameterName" | "parameterValue", string>) => {
      if (["in_hot_standby", "default_transaction_read_only"].includes(status.parameterName))
        isReadOnly ||= status.parameterValue === "on";
    });
    Base.prototype.connect.call(client, (error: Error | null) => {
      if (!error) {
        logins.lastMs = performance.now() - startedAt;
        urlsByClient.set(client, url);
        for (const backoff of backoffs) backoff.reset();
        if (isReadOnly && shared.wasLastLoginReadOnly) shared.readOnly.fail();
        else shared.readOnly.reset();
        shared.wasLastLoginReadOnly = isReadOnly;
      } else if (isOutOfSlots(error)) {
        noSlot.fail(error);
        logins.onNoSlot?.(error);
      } else if (isRejection(error)) shared.rejected.fail(error);
      done(error ?? undefined);
    });
  }

  const logins: Logins = {
    Client: class extends Base {
      // A pool always passes a callback.
      override connect = ((done: (error?: Error) => void) => logIn(this, done)) as pg.Client["connect"];
    },
    lastMs: 0,
    reset() {
      noSlot.reset();
      backoffsOf(url).rejected.reset();
    },
  };
  return logins;
}

function isRejection(error: Error): boolean {
  // PgBouncer reports a wrong password as a protocol violation.
  return classify(error) !== "unavailable" || (error instanceof pg.DatabaseError && error.code === "08P01");
}

/**
 * Whether to close a pool's connection that has turned out to be read-only. Only a new connection can find a new primary,
 * but this is false for a while after a new connection was read-only too.
 */
export function shouldReplaceReadOnly(client: pg.ClientBase): boolean {
  const url = urlsByClient.get(client);
  if (url === undefined || !backoffsOf(url).readOnly.isWaiting) return true;
  keptReadOnly.add(client);
  return false;
}

/** Whether {@link shouldReplaceReadOnly} kept this connection, and a new connection has been able to write since. */
export function isObsolete(client: pg.ClientBase): boolean {
  return keptReadOnly.has(client) && !backoffsOf(urlsByClient.get(client)!).wasLastLoginReadOnly;
}
