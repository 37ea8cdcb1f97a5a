import { once } from "node:events";
import { connect } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";

import { readDatabaseUrl } from "#core/database-url.ts";

const CONNECT_MS = 3_000;
const RETRY_MS = 250;

/** A service that the operator provides. */
export interface ExternalService {
  readonly name: "PostgreSQL" | "Kafka";
  /** The setting that holds its addresses. */
  readonly setting: string;
  /** `host:port`, with an IPv6 address in brackets. Empty if it is not reached over TCP and cannot be waited for. */
  readonly addresses: readonly string[];
}

/**
 * Resolves once one of the service's addresses accepts connections. Prints a line if it has to wait.
 *
 * @throws Error with one line that names the setting, after `timeoutMs` (default 20,000).
 */
export async function untilReached(
  service: ExternalService,
  options: {
    readonly say: (line: string) => void;
    readonly signal?: AbortSignal;
    readonly timeoutMs?: number;
  },
): Promise<void> {
  const { say, signal, timeoutMs = 20_000 } = options;
  const what = `${service.name} at ${service.addresses.join(", ")} (${service.setting})`;
  const deadline = Date.now() + timeoutMs;
  if (service.addresses.length === 0) return;
  for (let isFirst = true; ; isFirst = false) {
    const problems = await Promise.all(service.addresses.map(connectError));
    if (problems.includes(undefined)) return;
    if (Date.now() > deadline)
      throw new Error(
        `${what} was not reached within ${timeoutMs / 1000} s: ${[...new Set(problems)].join(", ")}.`,
      );
    if (isFirst) say(`waiting for ${what}`);
    await sleep(RETRY_MS, undefined, { ...(signal && { signal }) });
  }
}

/** The `host:port` of a PostgreSQL URL, or undefined for a Unix socket or a host in its parameters. */
export function postgresAddress(url: string): string | undefined {
  const { host, parameters } = readDatabaseUrl(url);
  if (host === "" || host.startsWith("%2F") || parameters["host"]) return undefined;
  return /:\d+$/.test(host) ? host : `${host}:5432`;
}

async function connectError(address: string): Promise<string | undefined> {
  const [, host = "", port = ""] = /^(.*):(\d+)$/.exec(address) ?? [];
  const socket = connect(Number(port), host.replace(/^\[(.*)\]$/, "$1"));
  try {
    await once(socket, "connect", { signal: AbortSignal.timeout(CONNECT_MS) });
    return undefined;
  } catch (error) {
    const { code, name } = error as NodeJS.ErrnoException;
    return name === "AbortError" ? "timed out" : (code ?? String(error));
  } finally {
    socket.on("error", () => {}).destroy();
  }
}
