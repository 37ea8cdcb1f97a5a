import pg from "pg";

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
 */
export class VerifiedPool extends pg.Pool {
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
      callback(error, client, done);
    });
  }
}
