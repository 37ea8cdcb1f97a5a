/** How to reach the brokers. Durations are milliseconds. */
export interface ConnectionOptions {
  /** Bootstrap brokers as `host:port`. */
  readonly brokers: readonly string[];
  /** Identifies this client in broker logs and quotas. */
  readonly clientId: string;
  /** Enables TLS. Broker certificates are verified against the given CA (PEM), or else the public CAs. */
  readonly tls: { readonly ca: string | undefined } | undefined;
  readonly sasl:
    | {
        readonly mechanism: "plain" | "scram-sha-256" | "scram-sha-512";
        readonly username: string;
        readonly password: string;
      }
    | undefined;
  readonly connectTimeoutMs: number;
  /** How long a broker may take to respond to one request. */
  readonly requestTimeoutMs: number;
}
