import { X509Certificate } from "node:crypto";
import pg from "pg";

import {
  hasSeveralHosts,
  hostOf,
  ignoredParameters,
  ignoredVariables,
  isMalformed,
  ONE_HOST_RULE,
  readDatabaseUrl,
  VALID_URL_RULE,
} from "#core/database-url.ts";
import { CERTIFICATES_RULE, readCertificates } from "#core/tls.ts";

import { type Demands, guardLogin, readDemands } from "./demands.ts";
import { resolveTls, TlsError, tlsRemedy } from "./tls.ts";

const END_TIMEOUT_MS = 2_000;

/**
 * The class of every connection that Weir opens to any PostgreSQL. It takes TLS from the URL, and from WEIR_DATABASE_CA
 * and PGSSLMODE, which it reads from the environment, as pg does its own variables. It also enforces the {@link Demands}.
 */
export class Client extends pg.Client {
  /** Left for `connect` to report, because a pool creates clients where nothing catches an exception. */
  readonly #invalid: Error | undefined;
  readonly #findRefusal: ((failure: Error | null) => Error | undefined) | undefined;

  constructor({ connectionString = "", ...config }: pg.ClientConfig = {}) {
    let tls: pg.ClientConfig | undefined;
    let invalid: Error | undefined;
    let demands: Demands | undefined;
    try {
      if (hasSeveralHosts(connectionString)) throw new Error(`The database URL ${ONE_HOST_RULE}`);
      if (isMalformed(connectionString)) throw new Error(`The database URL ${VALID_URL_RULE}`);
      const isSocket = /^(\/|%2f)/i.test(hostOf(connectionString) || (process.env["PGHOST"] ?? ""));
      demands = readDemands(readDatabaseUrl(connectionString).parameters, process.env, isSocket);
      tls = resolveTls(connectionString, readAuthorities(), process.env["PGSSLMODE"], demands);
    } catch (error) {
      invalid = error as Error;
    }
    super({
      keepAlive: true,
      keepAliveInitialDelayMillis: 10_000,
      enableChannelBinding: demands?.needsBinding === true,
      ...config,
      ...tls,
    });
    this.#invalid = invalid;
    this.#findRefusal = demands && guardLogin(this.connection, demands);
  }

  /** Fails with a {@link TlsError} if TLS is the cause. */
  override connect(): Promise<this>;
  override connect(callback: (error: never, client: never) => void): void;
  override connect(callback?: (error: never, client: never) => void): Promise<this> | void {
    if (callback === undefined)
      return new Promise((resolve, reject) => {
        this.connect((error?: Error) => (error ? reject(error) : resolve(this)));
      });
    let isDone = false;
    const done = (failure: Error | null): void => {
      // After an error, such as a wrong SCRAM proof, pg still reports success if the server goes on.
      if (isDone) return;
      isDone = true;
      const error = this.#findRefusal?.(failure) ?? failure;
      // Otherwise, pg would emit an error for the socket that the refusal has closed.
      if (error !== failure) void this.end();
      callback((tlsRemedy(error) === undefined ? error : new TlsError(error!)) as never, this as never);
    };
    if (this.#invalid === undefined) super.connect(done);
    else process.nextTick(done, this.#invalid);
  }

  /** Closes the socket within two seconds, even if the server never confirms it. */
  override end(): Promise<void>;
  override end(callback: (error: Error) => void): void;
  override end(callback?: (error: Error) => void): Promise<void> | void {
    setTimeout(() => this.connection.stream.destroy(), END_TIMEOUT_MS).unref();
    return callback === undefined ? super.end() : super.end(callback);
  }
}

/** Whether a connection to this URL would be encrypted without checking the server's certificate. */
export function isUnverified(url: string): boolean {
  // pg's types say boolean, but it keeps the options.
  const ssl = new Client({ connectionString: url }).ssl as pg.ClientConfig["ssl"];
  return typeof ssl === "object" && ssl.rejectUnauthorized === false;
}

/** A warning for each of libpq's parameters in this URL, and each of its variables, that a connection ignores. */
export function warningsFor(url: string): string[] {
  return [...ignoredParameters(readDatabaseUrl(url).parameters, "the URL"), ...ignoredVariables(process.env)];
}

function readAuthorities(): string | undefined {
  const text = process.env["WEIR_DATABASE_CA"]?.trim();
  if (!text) return undefined;
  const pem = readCertificates(text, X509Certificate);
  if (pem === "") throw new Error(`WEIR_DATABASE_CA ${CERTIFICATES_RULE}`);
  return pem;
}
