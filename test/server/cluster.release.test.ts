import { execFile } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import * as net from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout } from "node:timers/promises";
import { promisify } from "node:util";
import { afterEach, expect, it, vi } from "vitest";
import { freePort } from "../../dev/process/ports.ts";
import { createCertificate } from "../support/certificate.ts";
import { startWeir, type Weir, type WeirOptions } from "../support/weir.ts";
import { createClients, type Protocol } from "../support/server/clients.ts";
import { sketch, toMessage, toStructured } from "../support/server/events.ts";

const ROOT = join(import.meta.dirname, "../..");

/** Three processes start or stop at once, next to a broker and a database, which is slow on a busy machine. */
const soon = { timeout: 30_000 };
// Longer than all waits of a test together, so that a failure names the wait that timed out.
vi.setConfig({ testTimeout: 150_000 });

let stack = new AsyncDisposableStack();
afterEach(async () => {
  await stack.disposeAsync();
  stack = new AsyncDisposableStack();
});

interface Cluster {
  readonly weir: Weir;
  /** The metrics ports. */
  readonly ports: readonly [number, number];
}

async function startCluster(options: WeirOptions = {}): Promise<Cluster> {
  const port = await freePort(2);
  const env = { WEIR_SERVER_PROCESSES: "2", WEIR_METRICS_PORT: String(port), ...options.env };
  const weir = stack.use(await startWeir({ ...options, env }));
  const ports = [port, port + 1] as const;
  // The harness waits only for the first process.
  for (const each of ports) await expect.poll(() => readiness(each), soon).toBe("ready");
  return { weir, ports };
}

async function readiness(port: number): Promise<unknown> {
  try {
    const response = await fetch(`http://127.0.0.1:${port}/readyz`);
    return ((await response.json()) as { status: string }).status;
  } catch {
    return "unreachable";
  }
}

/** How many events each process has accepted. */
async function acceptedCounts({ ports }: Cluster): Promise<number[]> {
  return await Promise.all(
    ports.map(async (port) => {
      const page = await (await fetch(`http://127.0.0.1:${port}/metrics`)).text();
      return Number(/^weir_ingest_events_total\{.*outcome="accepted".*\} (\d+)/m.exec(page)?.[1] ?? 0);
    }),
  );
}

/** The ids of the current processes, in the order of their metrics ports. */
function pids({ weir, ports }: Cluster): number[] {
  const started = weir.log().filter(({ message }) => message === "Server process started");
  return ports.map((port) => Number(started.findLast(({ metricsPort }) => metricsPort === port)?.["pid"]));
}

/** The log of a server that must have exited with an error. */
async function endedLog(weir: Weir): Promise<string> {
  expect(await weir.server.exited).toEqual({ code: 1, signal: null });
  return JSON.stringify(weir.log());
}

/** Sends each event on a new connection. */
async function send({ weir }: Cluster, count: number, protocol: Protocol = "Connect binary"): Promise<void> {
  const token = await weir.token();
  const headers = protocol === "gRPC" ? {} : { connection: "close" };
  for (let index = 0; index < count; index++) {
    const { ingest } = createClients(weir.baseUrl, token, protocol, headers);
    await ingest.createEvent({ event: toMessage(sketch()) });
  }
}

it("all processes serve the same port, over HTTP/1.1 and HTTP/2", async () => {
  const cluster = await startCluster();
  let sent = 0;
  for (const protocol of ["Connect binary", "gRPC"] as const) {
    const before = await acceptedCounts(cluster);
    // The kernel decides which process gets a connection.
    const least = async (): Promise<number> => {
      await send(cluster, 4, protocol);
      sent += 4;
      const now = await acceptedCounts(cluster);
      return Math.min(...now.map((count, index) => count - before[index]!));
    };
    await expect.poll(least, soon).toBeGreaterThan(0);
  }
  const counts = await acceptedCounts(cluster);
  expect(counts[0]! + counts[1]!).toBe(sent);
});

it("replaces a killed process while the other keeps serving, and shuts down cleanly", async () => {
  const cluster = await startCluster();
  const [victim, other] = pids(cluster);
  process.kill(victim!, "SIGKILL");
  const { weir } = cluster;
  const replaced = { message: "Server process exited; restarting it", pid: victim, signal: "SIGKILL" };
  await expect.poll(() => weir.log(), soon).toContainEqual(expect.objectContaining(replaced));
  await send(cluster, 4);
  await expect.poll(() => readiness(cluster.ports[0]), soon).toBe("ready");
  const [successor, same] = pids(cluster);
  expect(successor).not.toBe(victim);
  expect(same).toBe(other);
  const acceptedBySuccessor = async (): Promise<number | undefined> => {
    await send(cluster, 4);
    return (await acceptedCounts(cluster))[0];
  };
  await expect.poll(acceptedBySuccessor, soon).toBeGreaterThan(0);

  await weir.server.stop();
  expect(weir.server.exit()).toEqual({ code: 0, signal: null });
  // The two server processes and the primary.
  expect(weir.log().filter(({ message, well }) => message === "Stopped" && well === true)).toHaveLength(3);
});

it("responds on connections that arrive while a process hangs and is then killed", async () => {
  const cluster = await startCluster();
  const [victim] = pids(cluster);
  process.kill(victim!, "SIGSTOP");
  const sent = send(cluster, 8);
  await Promise.race([sent, setTimeout(1_000)]);
  process.kill(victim!, "SIGKILL");
  await expect(sent).resolves.toBeUndefined();
});

it("lets an in-flight request finish on shutdown", async () => {
  const { weir } = await startCluster();
  const socket = net.connect({ host: "127.0.0.1", port: Number(new URL(weir.baseUrl).port) });
  stack.defer(() => void socket.destroy());
  let received = "";
  socket.on("data", (chunk: Buffer) => (received += chunk.toString()));
  const closed = new Promise((resolve) => socket.once("close", resolve));
  const { headers, body } = toStructured(sketch());
  const lines = [
    "POST /v1/events HTTP/1.1",
    "Host: x",
    "Expect: 100-continue",
    `Authorization: Bearer ${await weir.token()}`,
    `Content-Type: ${String(headers["content-type"])}`,
    `Content-Length: ${Buffer.byteLength(body)}`,
  ];
  socket.write(`${lines.join("\r\n")}\r\n\r\n`);
  await expect.poll(() => received, soon).toContain("100 Continue");
  process.kill(weir.server.pid, "SIGTERM");
  await expect.poll(() => weir.log(), soon).toContainEqual(expect.objectContaining({ message: "Stopping" }));
  socket.write(body);
  await closed;
  expect(received).toContain('"stage":"STAGE_ACCEPTED"');
  expect(await weir.server.exited).toEqual({ code: 0, signal: null });
});

it("exits if its processes keep dying", async () => {
  const cluster = await startCluster();
  const { weir } = cluster;
  const listening = (): number =>
    weir.log().filter(({ message, on }) => message === "Listening" && on === "port").length;
  const killed: number[] = [];
  for (const victims of [2, 2, 1]) {
    // Wait until every killed process has been replaced by one that serves.
    await expect.poll(listening, soon).toBe(2 + killed.length);
    const chosen = pids(cluster).slice(0, victims);
    for (const pid of chosen) process.kill(pid, "SIGKILL");
    killed.push(...chosen);
  }
  expect(new Set(killed).size).toBe(5);
  expect(await weir.server.exited).toEqual({ code: 1, signal: null });
  expect(JSON.stringify(weir.log())).toContain("5 server processes exited within 60 s");
});

it("exits with an explanation if a port is in use", async () => {
  const port = await freePort(2);
  const taken = net.createServer().listen(port + 1, "127.0.0.1");
  await new Promise((resolve) => taken.once("listening", resolve));
  stack.defer(() => void taken.close());
  const env = { WEIR_SERVER_PROCESSES: "2", WEIR_METRICS_PORT: String(port) };
  // The first process may already be serving.
  const weir = await startWeir({ env, until: "listening" }).catch((error: unknown) => String(error));
  const log = typeof weir === "string" ? weir : await endedLog(stack.use(weir));
  expect(log).toContain(`Cannot listen on 127.0.0.1:${port + 1}: the port is in use`);
});

it("speaks TLS", async () => {
  const folder = mkdtempSync(join(tmpdir(), "weir-cluster-"));
  stack.defer(() => rmSync(folder, { recursive: true, force: true, maxRetries: 5 }));
  const { certificate, key } = createCertificate();
  const [certificateFile, keyFile] = [join(folder, "cert.pem"), join(folder, "key.pem")];
  writeFileSync(certificateFile, certificate);
  writeFileSync(keyFile, key);
  const env = { WEIR_TLS_CERT_FILE: certificateFile, WEIR_TLS_KEY_FILE: keyFile };
  const { weir } = await startCluster({ env, until: "listening" });
  const url = weir.baseUrl.replace("http:", "https:");
  for (const flags of [[], ["--protocol", "grpc"]]) {
    const args = ["curl", "--cacert", certificateFile, ...flags, `${url}/grpc.health.v1.Health/Check`];
    const { stdout } = await promisify(execFile)(join(ROOT, "node_modules/.bin/buf"), args);
    expect(JSON.parse(stdout)).toEqual({ status: "SERVING" });
  }
});
