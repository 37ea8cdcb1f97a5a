import pg from "pg";

import { isReadOnly } from "../errors.ts";
import { createLogins, isObsolete, type Logins, shouldReplaceReadOnly } from "./login-backoff.ts";

/** The callback of a pool's `connect`. */
export type Connected = (
  error: Error | undefined,
  client: pg.PoolClient | undefined,
  done: () => void,
) => void;

/**
 * The class of every pool that has the option `verify`. If a waiting caller times out while its new connection is being
 * verified, pg-pool 3.14 still hands it that connection afterwards. Nobody would release it, so the pool would lose it for
 * good, or a statement would run after its caller had been told that it failed. This pool takes such a connection back.
 * Its failed logins back off, together with those of other pools that have its URL.
 */
export class VerifiedPool extends pg.Pool {
  readonly logins: Logins;

  constructor(
    config: pg.PoolConfig & { readonly connectionString: string; readonly Client: typeof pg.Client },
  ) {
    const logins = createLogins(config.connectionString, config.Client);
    super({ ...config, Client: logins.Client });
    this.logins = logins;
  }

  override connect(): Promise<pg.PoolClient>;
  override connect(callback: Connected): void;
  override connect(callback?: Connected): Promise<pg.PoolClient> | void {
    if (callback !== undefined) return this.#answerOnce(callback);
    return new Promise((resolve, reject) => {
      this.#answerOnce((error, client) => (error ? reject(error) : resolve(client!)));
    });
  }

  #answerOnce(callback: Connected): void {
    let isAnswered = false;
    super.connect((error, client, done) => {
      if (isAnswered) return client?.release();
      isAnswered = true;
      if (client === undefined) return callback(error, client, done);
      if (isObsolete(client)) {
        done(true);
        return this.#answerOnce(callback);
      }
      // `query` passes its statement's error, which would always close the connection.
      client.release = (cause) => done(isReadOnly(cause) ? shouldReplaceReadOnly(client) : cause);
      callback(error, client, done);
    });
  }
}
