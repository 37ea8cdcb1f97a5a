import { type LookupAddress } from "node:dns";
import { lookup } from "node:dns/promises";
import { isIP, type LookupFunction } from "node:net";
import { callbackify } from "node:util";
import { buildConnector } from "undici";

import { type AddressPolicy } from "./address-policy.ts";

/** Returns every address of a host name. */
export type Resolver = (hostname: string) => Promise<readonly LookupAddress[]>;

/**
 * Creates connections only to addresses that the policy allows. The check runs inside the socket's own lookup, so the
 * address that was checked is the one that is connected to, whatever DNS answers next.
 */
export function createGuardedConnector(
  policy: AddressPolicy,
  resolver: Resolver = (hostname) => lookup(hostname, { all: true }),
): buildConnector.connector {
  const resolve = shareLookups(resolver);
  const allowedAddresses = callbackify(async (hostname: string, protocol: string) => {
    const found = await resolve(hostname);
    const allowed = found.filter(({ address }) => policy.checkAddress(address, protocol) === undefined);
    if (allowed.length > 0) return allowed;
    const reason = found[0] && policy.checkAddress(found[0].address, protocol);
    throw new Error(`${hostname} has no allowed address. ${reason ?? ""}`.trim());
  });
  // With autoSelectFamily, a socket asks for all addresses and tries them in turn.
  const guarded = (protocol: string): { autoSelectFamily: true; lookup: LookupFunction } => ({
    autoSelectFamily: true,
    lookup: (hostname, _, callback) => allowedAddresses(hostname, protocol, callback),
  });
  const http = buildConnector(guarded("http:"));
  const https = buildConnector({ ...guarded("https:"), allowH2: false });

  return (options, callback) => {
    // A socket does no lookup for an IP address.
    const reason = isIP(options.hostname)
      ? policy.checkAddress(options.hostname, options.protocol)
      : undefined;
    if (reason !== undefined) queueMicrotask(() => callback(new Error(reason), null));
    else (options.protocol === "https:" ? https : http)(options, callback);
  };
}

/** The system resolver runs on a small thread pool, which the connections to one unresolvable host could otherwise fill. */
function shareLookups(resolver: Resolver): Resolver {
  const running = new Map<string, ReturnType<Resolver>>();
  return (hostname) => {
    const result = running.get(hostname) ?? resolver(hostname).finally(() => running.delete(hostname));
    running.set(hostname, result);
    return result;
  };
}
