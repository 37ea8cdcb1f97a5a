import pg from "pg";

import { Client } from "#postgres-client/client.ts";

import { withTimeout } from "../sessions/connection.ts";
import { REQUIRED_SETTINGS } from "../sessions/session.ts";

/** How a pool needs its connections to be set up. */
export interface Session {
  readonly settings: Readonly<Record<string, string>>;
  /** Precedes the names of prepared statements. It is short, because PostgreSQL cuts a name off after 63 bytes. */
  readonly prefix: string;
  readonly queryTimeoutMs: number;
  readonly pipeline: boolean;
}

/** A connection that serves pools with different settings in turn. */
export class SharedClient extends Client {
  declare readonly connectionParameters: { query_timeout: number | undefined };
  declare pipeline: boolean;
  #session: Session | undefined;

  /** Takes on a pool's settings, which costs a round trip only if they differ from those of its last user. */
  async adopt(session: Session, timeoutMs: number): Promise<void> {
    if (session === this.#session) return;
    const [before, after] = [this.#session?.settings ?? {}, session.settings];
    const changed = Object.keys({ ...before, ...after }).filter((name) => before[name] !== after[name]);
    const statements = changed.map((name) => {
      const value = after[name] ?? REQUIRED_SETTINGS[name];
      return value === undefined ? `reset ${name}` : `set ${name} = ${pg.escapeLiteral(value)}`;
    });
    // In pipeline mode, the last user may have left a statement running, such as the NOTIFY after an append. This query,
    // even if it is empty, waits for that statement before the mode changes.
    if (changed.length > 0 || this.pipeline) await this.query(withTimeout(statements.join("; "), timeoutMs));
    this.connectionParameters.query_timeout = session.queryTimeoutMs;
    this.pipeline = session.pipeline;
    this.#session = session;
  }

  /** A prepared statement keeps its plan when the planner's settings change, so each set of settings prepares its own. */
  withPrefix<T extends Pick<pg.QueryConfig, "name">>(statement: T): T {
    const { name } = statement;
    return name === undefined ? statement : { ...statement, name: `${this.#session?.prefix ?? ""}${name}` };
  }

  override query = ((statement: string | pg.QueryConfig, ...rest: unknown[]): unknown => {
    const own = typeof statement === "string" ? statement : this.withPrefix(statement);
    return super.query(...([own, ...rest] as [pg.QueryConfig]));
  }) as pg.Client["query"];
}
