import { type Server } from "node:tls";
import { type Logger } from "#runtime/log.ts";

/** A certificate chain and its private key, in PEM. */
export interface Certificate {
  readonly certificate: string;
  readonly key: string;
}

/** Reads the current certificate and key. Throws if they cannot be read. */
export type ReadCertificate = () => Certificate;

const CHECK_INTERVAL_MS = 60_000;

/**
 * Makes the server use a renewed certificate for new connections. An unusable one is logged and the previous one kept.
 * It polls, because a mounted file may be replaced through a parent symlink, which file watchers miss.
 */
export function renewCertificate(
  server: Server,
  inUse: Certificate,
  read: ReadCertificate,
  { log, renewalCheckMs = CHECK_INTERVAL_MS }: { readonly log: Logger; readonly renewalCheckMs?: number },
): void {
  let seen = inUse;
  let lastReason: string | undefined;
  const check = (): void => {
    try {
      const { certificate, key } = read();
      lastReason = undefined;
      if (certificate === seen.certificate && key === seen.key) return;
      seen = { certificate, key };
      server.setSecureContext({ cert: certificate, key });
      log.info("The TLS certificate was renewed");
    } catch (error) {
      const reason = String(error);
      if (reason !== lastReason)
        log.warn("The renewed TLS certificate cannot be used", {
          reason,
          effect: "the previous one stays in use",
        });
      lastReason = reason;
    }
  };
  const timer = setInterval(check, renewalCheckMs).unref();
  server.once("close", () => clearInterval(timer));
}
