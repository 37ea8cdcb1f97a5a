import { type LookupAddress } from "node:dns";
import http from "node:http";
import https from "node:https";
import { type LookupFunction } from "node:net";
import { type Duplex } from "node:stream";
import { type SecureContext } from "node:tls";
import { callbackify } from "node:util";

import { type AddressPolicy, hostOf } from "./address-policy.ts";
import { findDescriptorShortage } from "./local-faults.ts";
import { createDnsResolver, type Resolver, systemResolver } from "./resolvers.ts";

export interface ConnectorOptions {
  readonly policy: AddressPolicy;
  /** An egress proxy. It resolves the operator's host names itself, so it must enforce the address policy for them. */
  readonly proxyUrl?: string | undefined;
  readonly resolver?: Resolver | undefined;
}

/** The options of a request through a guarded agent. */
export interface ConnectOptions extends http.RequestOptions {
  /** The time limit of the request, which also ends a tunnel that the proxy never opens. */
  readonly timeoutMs: number;
}

/** Creates a pool of connections for "http:" or "https:". */
export type CreateAgent = (
  protocol: string,
  options: { readonly keepAlive: boolean; readonly secureContext?: SecureContext | undefined },
) => http.Agent;

/**
 * Shorter than the 5 s after which many servers close an idle connection. Idle connections that have gone silent together with a
 * request's are also closed by the time that it is retried.
 */
const IDLE_MS = 4_000;

/**
 * The agents connect only to those addresses of a host name that the policy allows. The check runs inside the socket's
 * own lookup, so the address that was checked is the one that is connected to, whatever DNS answers next. A socket does
 * no lookup for an IP address, so check the URL first.
 */
export function createConnector({
  policy,
  proxyUrl,
  resolver = policy.owner === "tenant" ? createDnsResolver() : systemResolver,
}: ConnectorOptions): CreateAgent {
  const resolve = shareLookups(revealShortage(resolver));

  async function allowedAddresses(hostname: string, protocol: string): Promise<LookupAddress[]> {
    const found = await resolve(hostname);
    const allowed = found.filter(({ address }) => policy.checkAddress(address, protocol) === undefined);
    if (allowed.length > 0) return allowed;
    // The same for every cause, so that a tenant learns nothing of the names and addresses in the operator's network.
    if (policy.owner === "tenant")
      throw new Error(`${hostname} has no public address, or the URL does not use https. Check the URL.`);
    const reason = found[0] && policy.checkAddress(found[0].address, protocol);
    throw new Error(`${hostname} has no allowed address. ${reason ?? ""}`.trim());
  }

  /** A proxy may let the operator's webhooks into private networks, so a tenant's go to an address that was checked here. */
  async function tunnel(proxy: URL, protocol: string, options: ConnectOptions): Promise<Duplex> {
    if (policy.owner === "operator") return openTunnel(proxy, options);
    const [first] = await allowedAddresses(options.host!, protocol);
    return openTunnel(proxy, { ...options, host: first!.address }).catch((cause: unknown) => {
      throw new Error("No connection to the endpoint could be opened. Check the URL's host and port.", {
        cause,
      });
    });
  }

  return (protocol, own) => {
    const guardedLookup: LookupFunction = (hostname, _, callback) =>
      callbackify(allowedAddresses)(hostname, protocol, callback);
    const agent = new (moduleFor(protocol).Agent)({
      ...own,
      timeout: IDLE_MS,
      // A host never has more connections than it had requests in flight, and the lanes limit those. With a lower limit
      // here, the webhooks that share a host would close connections and open them again with every batch.
      maxFreeSockets: Infinity,
      // With autoSelectFamily, a socket asks for all addresses and tries them in turn.
      autoSelectFamily: true,
      lookup: guardedLookup,
    });
    if (proxyUrl !== undefined)
      useTunnels(agent, protocol, (options) => tunnel(new URL(proxyUrl), protocol, options));
    return agent;
  };
}

/** The Node.js module that speaks "http:" or "https:". */
export function moduleFor(protocol: string): typeof http | typeof https {
  return protocol === "https:" ? https : http;
}

function useTunnels(
  agent: http.Agent,
  protocol: string,
  open: (options: ConnectOptions) => Promise<Duplex>,
): void {
  const startTls = agent.createConnection.bind(agent);
  const connect = callbackify(async (options: ConnectOptions) => {
    const socket = await open(options);
    return protocol === "https:" ? startTls({ ...options, socket } as ConnectOptions)! : socket;
  });
  agent.createConnection = (options, callback) => {
    connect(options as ConnectOptions, callback!);
    return undefined;
  };
}

function openTunnel(proxy: URL, { host, port, timeoutMs }: ConnectOptions): Promise<Duplex> {
  const path = `${host!.includes(":") ? `[${host}]` : host}:${port}`;
  const credentials = Buffer.from(decodeURIComponent(`${proxy.username}:${proxy.password}`));
  const headers = {
    host: path,
    ...(proxy.username !== "" && { "proxy-authorization": `Basic ${credentials.toString("base64")}` }),
  };
  const { promise, resolve, reject } = Promise.withResolvers<Duplex>();
  const request = moduleFor(proxy.protocol).request({
    method: "CONNECT",
    host: hostOf(proxy),
    port: proxy.port,
    // Otherwise the proxy's certificate would be checked against the Host header.
    servername: /^[\d.]+$|:/.test(proxy.hostname) ? "" : proxy.hostname,
    path,
    headers,
    agent: false,
  });
  const timer = setTimeout(() => request.destroy(), timeoutMs).unref();
  request.on("connect", ({ statusCode }, socket) => {
    if (statusCode === 200) return resolve(socket);
    socket.destroy();
    reject(new Error(`The egress proxy refused the connection with status ${statusCode}.`));
  });
  request.on("error", (error: NodeJS.ErrnoException) => {
    const cause = error.syscall === "getaddrinfo" ? (findDescriptorShortage() ?? error) : error;
    reject(new Error(`The connection to the egress proxy failed: ${error.message || error.code}`, { cause }));
  });
  request.end();
  return promise.finally(() => clearTimeout(timer));
}

/**
 * Without a free file descriptor, resolvers report an unknown name or an unreachable name server. A failed lookup
 * therefore throws the shortage instead, if there was one at its start or at its end.
 */
function revealShortage(resolver: Resolver): Resolver {
  return async (hostname) => {
    const shortageBefore = findDescriptorShortage();
    const lookup = resolver(hostname);
    const found = await lookup.catch(() => []);
    const shortage = found.length === 0 && (shortageBefore ?? findDescriptorShortage());
    if (shortage) throw shortage;
    return lookup;
  };
}

/** The system resolver runs on a small thread pool, which the connections to one unresolvable host could otherwise fill. */
function shareLookups(resolver: Resolver): Resolver {
  const running = new Map<string, ReturnType<Resolver>>();
  return (hostname) =>
    running.getOrInsertComputed(hostname, () => resolver(hostname).finally(() => running.delete(hostname)));
}
