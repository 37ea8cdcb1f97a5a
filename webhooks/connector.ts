import { type LookupAddress } from "node:dns";
import { lookup } from "node:dns/promises";
import { isIP, type LookupFunction } from "node:net";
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
  const guardedLookup =
    (protocol: string): LookupFunction =>
    (hostname, options, callback) => {
      resolve(hostname).then(
        (found) => {
          const addresses = found.filter(
            ({ address }) => policy.checkAddress(address, protocol) === undefined,
          );
          const [first] = addresses;
          if (first === undefined) {
            const reason = found[0] && policy.checkAddress(found[0].address, protocol);
            callback(new Error(`${hostname} has no allowed address. ${reason ?? ""}`.trim()), "");
          } else if (options.all === true) callback(null, addresses);
          else callback(null, first.address, first.family);
        },
        (error: NodeJS.ErrnoException) => callback(error, ""),
      );
    };
  const http = buildConnector({ lookup: guardedLookup("http:") });
  const https = buildConnector({ lookup: guardedLookup("https:"), allowH2: false });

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
