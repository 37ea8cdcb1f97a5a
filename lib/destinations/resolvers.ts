import { type LookupAddress } from "node:dns";
import { lookup, Resolver as DnsClient } from "node:dns/promises";
import { isIP } from "node:net";

import { isLocalhost } from "./address-policy.ts";

/** Returns every address of a host name. */
export type Resolver = (hostname: string) => Promise<readonly LookupAddress[]>;

/** Of each family. An answer can have thousands, and each would be checked and then tried. */
const MAX_ADDRESSES = 8;

/** Resolves names as other programs on the machine do, with its hosts file and search domains. */
export const systemResolver: Resolver = (hostname) => lookup(hostname, { all: true });

/**
 * Asks only DNS, and returns the IPv4 addresses first, or none if the name cannot be resolved. The system resolver runs
 * on a few threads, which a tenant could keep waiting for a name server of its own.
 */
export function createDnsResolver(dns: DnsClient = new DnsClient({ timeout: 2_000, tries: 2 })): Resolver {
  async function ask(hostname: string): Promise<readonly string[]> {
    if (isIP(hostname) !== 0) return [hostname];
    if (isLocalhost(hostname)) return ["127.0.0.1", "::1"];
    const answers = await Promise.allSettled([dns.resolve4(hostname), dns.resolve6(hostname)]);
    return answers.flatMap((answer) =>
      answer.status === "fulfilled" ? answer.value.slice(0, MAX_ADDRESSES) : [],
    );
  }
  return async (hostname) => (await ask(hostname)).map((address) => ({ address, family: isIP(address) }));
}
