import { type Server } from "node:tls";
import { type Logger } from "#runtime/log.ts";

/** A certificate chain and its private key, in PEM. */
export interface Certificate {
  readonly certificate: string;
  readonly key: string;
}

/** Gives them as they are at the time. Throws where they cannot be read. */
export type ReadCertificate = () => Certificate;

const CHECK_INTERVAL_MS = 60_000;

/**
 * Has a server take up a renewed certificate for the connections to come. One that cannot be used is logged, and the former
 * one kept. It is read again and again, since a mounted file may be swapped by a link above it, which no watch tells.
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
        log.warn("The renewed TLS certificate cannot be used", { reason, effect: "the former one is kept" });
      lastReason = reason;
    }
  };
  const timer = setInterval(check, renewalCheckMs).unref();
  server.once("close", () => clearInterval(timer));
}
