import { type Config } from "#runtime/config.ts";
import { type Finding } from "#runtime/finding.ts";

import { discoveryUrl } from "../../server/auth/issuer.ts";

const check = "Issuer clock";
/** Smaller offsets are not reported, because an HTTP date has whole seconds. */
const TOLERANCE_MS = 2_000;
const TIMEOUT_MS = 5_000;

/**
 * Compares this machine's clock with the issuer's Date header. An offset beyond the leeway is a problem. Finds nothing
 * if the keys are not fetched from an issuer, or it does not tell the time.
 */
export async function checkIssuerClock({ jwt: { key, leewayMs } }: Pick<Config, "jwt">): Promise<Finding[]> {
  if (key.kind !== "jwks" && key.kind !== "discovery") return [];
  const offsetMs = await measureOffset(key.kind === "jwks" ? key.url : discoveryUrl(key.issuer));
  if (offsetMs === undefined) return [];
  const distance = Math.abs(offsetMs);
  if (distance <= TOLERANCE_MS)
    return [{ check, status: "ok", message: `The clocks agree to within ${TOLERANCE_MS / 1_000} s.` }];
  const message = `The issuer's clock is ${Math.round(distance / 1_000)} s ${offsetMs > 0 ? "ahead of" : "behind"} this machine's.`;
  return [
    {
      check,
      status: distance > leewayMs ? "problem" : "note",
      message,
      remedy: "Synchronise both clocks with NTP.",
    },
  ];
}

async function measureOffset(url: string): Promise<number | undefined> {
  const sentAt = Date.now();
  const response = await fetch(url, { redirect: "error", signal: AbortSignal.timeout(TIMEOUT_MS) }).catch(
    () => undefined,
  );
  await response?.body?.cancel();
  // A cached response may have the date of the original.
  if (response === undefined || response.headers.has("age")) return undefined;
  const date = Date.parse(response.headers.get("date") ?? "");
  // The clock was read at some point during the round trip, so only a time outside it is an offset.
  return Number.isNaN(date) ? undefined : Math.min(0, date - sentAt) + Math.max(0, date - Date.now());
}
