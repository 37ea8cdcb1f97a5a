import { once } from "node:events";
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import { type AddressInfo } from "node:net";

import { publicTextOf } from "#core/public-text.ts";
import { type Dependency, dependencyName } from "#runtime/dependency.ts";
import { type Logger } from "#runtime/log.ts";
import { type Probe, type Service } from "#runtime/service.ts";
import { type EventLogKind } from "#runtime/settings/event-log/kind.ts";
import { type Telemetry } from "#runtime/telemetry.ts";

import { type Role } from "./role.ts";

/** Options for {@link createStatusPage}. */
export interface StatusPageOptions {
  readonly host: string;
  /** 0 lets the system choose. */
  readonly port: number;
  readonly roles: readonly Role[];
  readonly dependencies: Readonly<Partial<Record<Dependency, Probe>>>;
  /** Default: Kafka. */
  readonly logKind?: EventLogKind;
  /** Information for operators that is not an error. */
  readonly notes: () => readonly string[];
  readonly telemetry: Telemetry;
  /** Aborted when shutdown begins. From then on the process reports that it is not ready. */
  readonly stopping: AbortSignal;
  readonly log: Logger;
}

interface Reply {
  readonly status: number;
  readonly contentType: string;
  readonly body: string;
}

const MAX_CONNECTIONS = 64;
const TIMEOUT_MS = 5_000;

/** Serves /healthz, /readyz and /metrics for a worker process over HTTP/1.1. Ready once it is listening. */
export function createStatusPage(options: StatusPageOptions): Service {
  const { host, port, telemetry, log } = options;
  const ready = Promise.withResolvers<void>();

  async function route(path: string): Promise<Reply> {
    switch (path) {
      case "/healthz":
        return json(200, { status: "ok" });
      case "/readyz":
        return readiness(options);
      case "/metrics":
        return { status: 200, ...(await telemetry.page()) };
      default:
        return json(404, { code: "not_found", message: "Not found. Use /healthz, /readyz or /metrics." });
    }
  }

  async function serve(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const allowed = request.method === "GET" || request.method === "HEAD";
    const { status, contentType, body } = allowed
      ? await route((request.url ?? "/").split("?", 1)[0]!)
      : json(405, { code: "unimplemented", message: "Use GET or HEAD." });
    response.writeHead(status, {
      "content-type": contentType,
      "cache-control": "no-store",
      ...(!allowed && { allow: "GET, HEAD" }),
    });
    response.end(body);
  }

  function createPage(): Server {
    const server = createServer({
      requestTimeout: TIMEOUT_MS,
      headersTimeout: TIMEOUT_MS,
      keepAliveTimeout: TIMEOUT_MS,
    });
    server.maxConnections = MAX_CONNECTIONS;
    server.on("request", (request: IncomingMessage, response: ServerResponse) => {
      serve(request, response).catch((error: unknown) => {
        log.error("Could not serve the status page", { error });
        response.destroy();
      });
    });
    return server;
  }

  return {
    name: "status page",
    ready: ready.promise,
    async run(signal) {
      const server = createPage();
      server.listen(port, host);
      await once(server, "listening");
      log.info("Status page", { host, port: (server.address() as AddressInfo).port });
      ready.resolve();
      if (!signal.aborted)
        await new Promise((resolve) => signal.addEventListener("abort", resolve, { once: true }));
      server.close();
      server.closeAllConnections();
    },
  };
}

/**
 * The server's /readyz format, plus whether each role needs an operator. The status is 503 unless every role is
 * healthy.
 */
async function readiness(options: StatusPageOptions): Promise<Reply> {
  const { roles, dependencies, logKind = "kafka", notes, stopping } = options;
  const nameOf = (dependency: string): string => dependencyName(dependency, logKind);
  const errors: Record<string, string | undefined> = {};
  for (const [name, probe] of Object.entries(dependencies)) errors[nameOf(name)] = await runProbe(probe);
  const services = roles.map((role) => {
    const names = role.dependencies.map(nameOf);
    const missing = names.flatMap((name) => (errors[name] === undefined ? [] : [`${name}: ${errors[name]}`]));
    const found = role.unhealthyReason === undefined ? missing : [...missing, role.unhealthyReason];
    const reasons = stopping.aborted ? ["the process is stopping"] : found;
    const [failed, needs] = [role.failed, names.filter((name) => name in errors)];
    return [role.name, { ready: reasons.length === 0, failed, dependencies: needs, reasons }] as const;
  });
  const ready = services.every(([, service]) => service.ready);
  const report = {
    status: stopping.aborted ? "stopping" : ready ? "ready" : "not_ready",
    services: Object.fromEntries(services),
    dependencies: Object.fromEntries(
      Object.entries(errors).map(([name, reason]) => [
        name,
        reason === undefined ? { ready: true } : { ready: false, reason },
      ]),
    ),
    notes: [...notes(), ...roles.flatMap(({ note }) => (note === undefined ? [] : [note]))],
  };
  return json(ready ? 200 : 503, report);
}

async function runProbe(probe: Probe): Promise<string | undefined> {
  try {
    return await probe();
  } catch (error) {
    return publicTextOf(error);
  }
}

function json(status: number, value: unknown): Reply {
  return { status, contentType: "application/json", body: `${JSON.stringify(value)}\n` };
}
