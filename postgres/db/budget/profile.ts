import { callbackify } from "node:util";
import pg from "pg";

import { createSemaphore, type Semaphore } from "#runtime/semaphore.ts";

import { Client } from "../client.ts";
import { POOL_TIMEOUT } from "../errors.ts";
import { REQUIRED_SETTINGS } from "../session.ts";

/** Decides for all pools of a process whether they are small. */
export interface Profile {
  /** Asks PostgreSQL until it has answered once, so it rejects only while no connection could be opened anyway. */
  isSmall(): Promise<boolean>;
  /** Whether PostgreSQL has answered, and allows enough for the normal pools. */
  readonly isNormal: boolean;
  /** The connections that small pools borrow. It must be made of {@link SharedClient}. */
  readonly shared: pg.Pool;
}

/** What becomes of a pool in the small profile. */
export interface SmallPlan {
  /** The most connections that it uses at once. */
  readonly poolSize: number;
  /** Whether it borrows them, and so has none of its own. */
  readonly borrows: boolean;
}

type Settings = Readonly<Record<string, string>>;
type Connected = (error: Error | undefined, client: pg.PoolClient | undefined, done: () => void) => void;

const MAX_WAITING = 10_000;
const NEVER = new AbortController().signal;
/** A short name for each set of settings, because PostgreSQL cuts the name of a statement off after 63 bytes. */
const prefixes = new Map<string, string>();

/** A connection that serves pools with different settings in turn. */
export class SharedClient extends Client {
  declare readonly connectionParameters: { query_timeout: number | undefined };
  #settings: Settings = {};
  #prefix = "";

  /** Takes on a pool's settings, which costs a round trip only if they differ from those of its last user. */
  async adopt(settings: Settings, prefix: string, timeoutMs: number | undefined): Promise<void> {
    if (prefix === this.#prefix) return;
    const wanted: Settings = { ...REQUIRED_SETTINGS, ...settings };
    const statements = Object.keys({ ...this.#settings, ...settings }).map((name) =>
      wanted[name] === undefined ? `reset ${name}` : `set ${name} = ${pg.escapeLiteral(wanted[name])}`,
    );
    this.connectionParameters.query_timeout = timeoutMs;
    await this.query(statements.join("; "));
    [this.#settings, this.#prefix] = [settings, prefix];
  }

  // A prepared statement keeps its plan when the planner's settings change, so each set of settings prepares its own.
  override query = ((statement: string | pg.QueryConfig, ...rest: unknown[]): unknown => {
    const isNamed = typeof statement !== "string" && statement.name !== undefined;
    const own = isNamed ? { ...statement, name: `${this.#prefix}${statement.name}` } : statement;
    return super.query(...([own, ...rest] as [pg.QueryConfig]));
  }) as pg.Client["query"];
}

/** A pool that learns its profile before its first connection. In the normal profile it is an ordinary pool. */
export class ProfiledPool extends pg.Pool {
  /** Present while it borrows its connections. */
  loan: { readonly from: pg.Pool; readonly permits: Semaphore; used: number } | undefined;
  readonly #profile: Profile;
  readonly #small: SmallPlan;
  readonly #settings: Settings;
  readonly #prefix: string;
  #isDecided = false;

  /** @param settings what a borrowed connection takes on. */
  constructor(config: pg.PoolConfig, profile: Profile, small: SmallPlan, settings: Settings) {
    super(config);
    const key = JSON.stringify(settings);
    if (!prefixes.has(key)) prefixes.set(key, `${prefixes.size}:`);
    [this.#profile, this.#small, this.#settings, this.#prefix] = [
      profile,
      small,
      settings,
      prefixes.get(key)!,
    ];
  }

  override connect(): Promise<pg.PoolClient>;
  override connect(callback: Connected): void;
  override connect(callback?: Connected): Promise<pg.PoolClient> | void {
    if (this.#isDecided && this.loan === undefined) return super.connect(callback!);
    if (callback === undefined) return this.#decideAndConnect();
    callbackify(() => this.#decideAndConnect())((error, client?: pg.PoolClient) =>
      callback(error ?? undefined, client, () => client?.release()),
    );
  }

  async #decideAndConnect(): Promise<pg.PoolClient> {
    if ((await this.#profile.isSmall()) && !this.#isDecided) {
      const { poolSize: concurrency, borrows } = this.#small;
      const limits = { concurrency, queue: MAX_WAITING, waitMs: this.options.connectionTimeoutMillis! };
      this.options.max = concurrency;
      if (borrows) this.loan = { from: this.#profile.shared, permits: createSemaphore(limits), used: 0 };
    }
    this.#isDecided = true;
    const { loan } = this;
    if (loan === undefined) return super.connect();

    using stack = new DisposableStack();
    if (stack.use(await loan.permits.acquire(NEVER)) === undefined) throw new Error(POOL_TIMEOUT);
    loan.used += 1;
    stack.defer(() => (loan.used -= 1));
    const client = (await loan.from.connect()) as pg.PoolClient & SharedClient;
    await client.adopt(this.#settings, this.#prefix, this.options.query_timeout).catch((error: unknown) => {
      client.release(true);
      throw error;
    });
    const [held, release] = [stack.move(), client.release.bind(client)];
    client.release = (error) => {
      release(error);
      held.dispose();
    };
    return client;
  }
}

/** The loan of a pool that borrows its connections. */
export function loanOf(pool: pg.Pool): ProfiledPool["loan"] {
  return pool instanceof ProfiledPool ? pool.loan : undefined;
}
