import ipaddr from "ipaddr.js";

type Address = ipaddr.IPv4 | ipaddr.IPv6;
type Network = [Address, number];

/** Private, loopback, link-local and other special-purpose addresses, from the IANA registries. */
const SPECIAL_NETWORKS: readonly Network[] = [
  "0.0.0.0/8",
  "10.0.0.0/8",
  "100.64.0.0/10",
  "127.0.0.0/8",
  "169.254.0.0/16",
  "172.16.0.0/12",
  "192.0.0.0/24",
  "192.0.2.0/24",
  "192.88.99.0/24",
  "192.168.0.0/16",
  "198.18.0.0/15",
  "198.51.100.0/24",
  "203.0.113.0/24",
  "224.0.0.0/4",
  "240.0.0.0/4",
  "::/8",
  "64:ff9b:1::/48",
  "100::/64",
  "100:0:0:1::/64",
  "2001::/23",
  "2001:db8::/32",
  "2002::/16",
  "3fff::/20",
  "5f00::/16",
  "fc00::/7",
  "fe80::/10",
  "fec0::/10",
  "ff00::/8",
].map((cidr) => ipaddr.parseCIDR(cidr));

/** A NAT64 gateway forwards these to the IPv4 address in the last four bytes. */
const NAT64 = ipaddr.parseCIDR("64:ff9b::/96");

const MAX_URL_BYTES = 2_048;

/** A tenant cannot change the operator's settings, and is not told of them. */
const ADVICE = {
  operator: {
    special: "To allow it, add its network to WEIR_WEBHOOK_ALLOWED_NETWORKS.",
    http: "The URL must use https. http is allowed only within WEIR_WEBHOOK_ALLOWED_NETWORKS.",
  },
  tenant: { special: "Use a URL on the public internet.", http: "The URL must use https." },
} as const;

/** Decides where requests may be sent. Each check returns why not, as a sentence for the user, or undefined if allowed. */
export interface AddressPolicy {
  /** Whose URLs it is for. */
  readonly owner: "operator" | "tenant";
  /** Checks everything that needs no DNS lookup. */
  checkUrl(url: string): string | undefined;
  /** Checks an IP address that is about to be connected to. */
  checkAddress(address: string, protocol: string): string | undefined;
}

/** @param allowedNetworks CIDRs that may be reached even though they are special, and over http too. */
export function createAddressPolicy(
  allowedNetworks: readonly string[],
  owner: AddressPolicy["owner"] = "operator",
): AddressPolicy {
  const allowed = allowedNetworks.map((cidr) => ipaddr.parseCIDR(cidr));
  const { special: remedy, http: needsHttps } = ADVICE[owner];

  function checkAddress(text: string, protocol: string): string | undefined {
    const withoutZone = text.split("%")[0]!;
    if (!ipaddr.isValid(withoutZone)) return `${text} is not an IP address.`;
    const address = ipaddr.parse(withoutZone);
    if (isIn(address, allowed)) return undefined;
    const target = isIn(address, [NAT64]) ? ipaddr.fromByteArray(address.toByteArray().slice(12)) : address;
    if (isIn(target, SPECIAL_NETWORKS)) return `${text} is a private or special-purpose address. ${remedy}`;
    return protocol === "https:" ? undefined : needsHttps;
  }

  return {
    owner,
    checkAddress,
    checkUrl(text) {
      if (Buffer.byteLength(text) > MAX_URL_BYTES) return `The URL is longer than ${MAX_URL_BYTES} bytes.`;
      // The URL parser silently drops or rewrites these, so the request would go somewhere else than it appears to.
      if (/[\s\\\p{Cc}\p{Cs}]/u.test(text))
        return "The URL contains a space, backslash or control character. Percent-encode it.";
      const url = URL.parse(text);
      if (url === null || !/^https?:\/\//i.test(text))
        return "Give a full URL, such as https://example.com/hook.";
      if (url.username !== "" || url.password !== "")
        return "The URL must not contain credentials. Send them in a header instead.";
      const host = hostOf(url);
      if (ipaddr.isValid(host)) return checkAddress(host, url.protocol);
      if (isLocalhost(host))
        return checkAddress("::1", url.protocol) && checkAddress("127.0.0.1", url.protocol);
      return url.protocol === "http:" && allowed.length === 0 ? needsHttps : undefined;
    },
  };
}

/** The host name or IP address of a URL, without the brackets of IPv6. */
export function hostOf(url: URL): string {
  return url.hostname.replace(/^\[(.*)\]$/, "$1");
}

/** Whether a host name stands for loopback by definition (RFC 6761). */
export function isLocalhost(host: string): boolean {
  return /(^|\.)localhost\.?$/.test(host);
}

/** The scheme, host and port of a URL, or "" if it is not one. */
export function originOf(url: string): string {
  return URL.parse(url)?.origin ?? "";
}

function isIn(address: Address, networks: readonly Network[]): boolean {
  return networks.some((network) => network[0].kind() === address.kind() && address.match(network));
}
