import { generateKeyPairSync } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import * as http from "node:http";
import * as net from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { afterAll, afterEach, beforeAll, describe, expect, it } from "vitest";
import { untilReady } from "../../dev/process/child.ts";
import { freePort } from "../../dev/process/ports.ts";
import { createCertificate } from "../support/certificate.ts";
import { startWeir, type Weir, type WeirOptions } from "../support/weir.ts";
import { createClients } from "../support/server/clients.ts";
import { sketch, toStructured } from "../support/server/events.ts";

const ROOT = join(import.meta.dirname, "../..");

let stack = new AsyncDisposableStack();
afterEach(async () => {
  await stack.disposeAsync();
  stack = new AsyncDisposableStack();
});

async function start(options?: WeirOptions): Promise<Weir> {
  return stack.use(await startWeir(options));
}

function createFolder(): string {
  const folder = mkdtempSync(join(tmpdir(), "weir-main-"));
  stack.defer(() => rmSync(folder, { recursive: true, force: true, maxRetries: 5 }));
  return folder;
}

async function readyz(weir: Weir): Promise<{ status: number; report: Record<string, unknown> }> {
  const response = await fetch(`${weir.baseUrl}/readyz`);
  return { status: response.status, report: (await response.json()) as Record<string, unknown> };
}

describe("startup", () => {
  const ed448 = generateKeyPairSync("ed448").publicKey.export({ type: "spki", format: "pem" }) as string;

  it.each<[name: string, env: Record<string, string>, line: string]>([
    [
      "a key that does not match the algorithm",
      {
        WEIR_JWT_SECRET: "",
        WEIR_JWT_ALGORITHM: "EdDSA",
        WEIR_JWT_PUBLIC_KEY: ed448,
        WEIR_JWT_AUDIENCE: "weir",
      },
      "The token key does not match EdDSA, which needs an Ed25519 key",
    ],
    [
      "an address that the machine does not have",
      { WEIR_HOST: "192.0.2.1" },
      "this machine has no such address (WEIR_HOST)",
    ],
  ])("fails with an explanation for %s", async (_, env, line) => {
    const failure = await startWeir({ env, until: "listening" }).then(
      () => expect.fail("started"),
      (error: unknown) => String(error),
    );
    expect(failure).toContain(line);
    expect(failure).toContain("exited with code 1");
  });

  it("fails if a port is in use, and names it", async () => {
    const taken = net.createServer().listen(0, "127.0.0.1");
    await new Promise((resolve) => taken.once("listening", resolve));
    stack.defer(() => void taken.close());
    const { port } = taken.address() as net.AddressInfo;
    const failure = await startWeir({ env: { WEIR_METRICS_PORT: String(port) }, until: "listening" }).then(
      () => expect.fail("started"),
      (error: unknown) => String(error),
    );
    // Logged once, without a stack trace.
    expect(failure.split(`Cannot listen on 127.0.0.1:${port}: the port is in use`)).toHaveLength(2);
    expect(failure).not.toMatch(/\.(ts|mjs):/);
  });
});

describe("an unreachable token issuer", () => {
  it("is reported before the first call, and used once it is available", async () => {
    const port = await freePort();
    const env = {
      WEIR_JWT_SECRET: "",
      WEIR_JWT_ALGORITHM: "ES256",
      WEIR_JWT_ANY_AUDIENCE: "true",
      WEIR_JWKS_URL: `http://127.0.0.1:${String(port)}/keys`,
    };
    const weir = await start({ env, until: "listening" });
    const { status, report } = await readyz(weir);
    expect(status).toBe(503);
    const reasons = expect.arrayContaining([
      expect.stringMatching(/^issuer: no token can be verified, .*ECONNREFUSED/),
    ]) as string[];
    expect(report["services"]).toMatchObject({
      "weir.v1.IngestService": { ready: false, reasons },
      "weir.v1.SearchService": { ready: false, reasons },
    });
    const { publicKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
    const keys = JSON.stringify({ keys: [publicKey.export({ format: "jwk" })] });
    const issuer = http.createServer((_, response) => response.end(keys)).listen(port, "127.0.0.1");
    stack.defer(() => void issuer.close());
    await untilReady(weir.server, async () => (await readyz(weir)).report["status"] === "ready", {
      timeoutMs: 20_000,
    });
    const lines = weir.log().filter(({ message }) => String(message).startsWith("The issuer's keys"));
    expect(lines.map(({ level }) => level)).toEqual(["warn", "info"]);
  });
});

describe("shutdown", () => {
  it("fails readiness first, lets an in-flight request finish, and exits with status 0", async () => {
    const weir = await start({ env: { WEIR_STOP_DELAY: "2s" } });
    const { headers, body } = toStructured(sketch());
    const port = Number(new URL(weir.baseUrl).port);
    const socket = net.connect({ host: "127.0.0.1", port });
    stack.defer(() => void socket.destroy());
    let received = "";
    socket.on("data", (chunk: Buffer) => (received += chunk.toString()));
    const closed = new Promise((resolve) => socket.once("close", resolve));
    const token = await weir.token();
    const lines = [
      "POST /v1/events HTTP/1.1",
      "Host: x",
      `Authorization: Bearer ${token}`,
      `Content-Type: ${String(new Headers(headers).get("content-type"))}`,
      `Content-Length: ${Buffer.byteLength(body)}`,
    ];
    socket.write(`${lines.join("\r\n")}\r\n\r\n${String(body).slice(0, 10)}`);
    // A second request shows that the first one has arrived.
    await fetch(`${weir.baseUrl}/healthz`);

    process.kill(weir.server.pid, "SIGTERM");
    await expect
      .poll(() => readyz(weir), { interval: 20 })
      .toMatchObject({ status: 503, report: { status: "stopping" } });
    await expect
      .poll(
        () =>
          fetch(`${weir.baseUrl}/healthz`).then(
            () => "open",
            () => "closed",
          ),
        { timeout: 10_000 },
      )
      .toBe("closed");
    expect(weir.server.exit()).toBeUndefined();
    expect(received).toBe("");

    socket.write(String(body).slice(10));
    await closed;
    expect(received).toMatch(/^HTTP\/1\.1 200 /);
    expect(received).toMatch(/connection: close/i);
    expect(received).toContain('"stage":"STAGE_ACCEPTED"');
    expect(await weir.server.exited).toEqual({ code: 0, signal: null });
    expect(weir.log().at(-1)).toMatchObject({ message: "Stopped", well: true });
  });

  it("aborts a request that never ends after the drain timeout", async () => {
    const weir = await start({ env: { WEIR_DRAIN_TIMEOUT: "1s" } });
    const socket = net.connect({ host: "127.0.0.1", port: Number(new URL(weir.baseUrl).port) });
    stack.defer(() => void socket.destroy());
    let received = "";
    socket.on("data", (chunk: Buffer) => (received += chunk.toString()));
    const token = await weir.token();
    socket.write(
      `POST /v1/events HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer ${token}\r\nContent-Length: 9\r\n\r\n`,
    );
    await fetch(`${weir.baseUrl}/healthz`);
    await weir.server.stop();
    expect(received).toMatch(/^HTTP\/1\.1 503 /);
    expect(received).toContain("SHUTTING_DOWN");
    expect(weir.server.exit()).toEqual({ code: 0, signal: null });
  });
});

describe("a port", () => {
  it("uses TLS if a certificate is configured", async () => {
    const folder = createFolder();
    const { certificate, key } = createCertificate();
    const [certificateFile, keyFile] = [join(folder, "cert.pem"), join(folder, "key.pem")];
    writeFileSync(certificateFile, certificate);
    writeFileSync(keyFile, key);
    const env = { WEIR_TLS_CERT_FILE: certificateFile, WEIR_TLS_KEY_FILE: keyFile };
    const weir = await start({ env, until: "listening" });
    const url = weir.baseUrl.replace("http:", "https:");
    for (const flags of [[], ["--protocol", "grpc"]]) {
      const args = ["curl", "--cacert", certificateFile, ...flags, `${url}/grpc.health.v1.Health/Check`];
      const { stdout } = await promisify(execFile)(join(ROOT, "node_modules/.bin/buf"), args);
      expect(JSON.parse(stdout)).toEqual({ status: "SERVING" });
    }
  });
});

describe("a running installation", () => {
  let weir: Weir;
  let port: number;
  beforeAll(async () => {
    port = await freePort();
    weir = await startWeir({ env: { WEIR_METRICS_PORT: String(port), WEIR_LOG_LEVEL: "debug" } });
  });
  afterAll(() => weir[Symbol.asyncDispose]());

  it("keeps a server from starting if a topic does not match its settings", async () => {
    const env = { WEIR_TOPIC_EVENTS_PARTITIONS: "4" };
    const failure = startWeir({ env, databaseUrl: weir.databaseUrl });
    await expect(failure).rejects.toThrow(
      `${weir.topic} has 3 partitions, but WEIR_TOPIC_EVENTS_PARTITIONS is 4`,
    );
  });

  it("keeps metrics off the main port if they have their own", async () => {
    expect((await fetch(`${weir.baseUrl}/metrics`)).status).toBe(404);
    const page = await (await fetch(`http://127.0.0.1:${port}/metrics`)).text();
    expect(page).toMatch(/^weir_connections_active\w*\{protocol="http\/1\.1"\} \d/m);
    expect((await fetch(`http://127.0.0.1:${port}/healthz`)).status).toBe(200);
    expect((await fetch(`http://127.0.0.1:${port}/v1/events`, { method: "POST" })).status).toBe(404);
  });

  // Last, because it stops the server.
  it("never logs a token, a secret or a payload, even at debug level", async () => {
    const good = await weir.token();
    const bad = `${(await weir.token()).slice(0, -4)}AAAA`;
    const wrongScope = await weir.token({ scope: "nothing" });
    const event = sketch({}, "a payload that is nobody's business");
    for (const token of [good, bad, wrongScope]) {
      const { headers, body } = toStructured(event);
      const authorized = { ...headers, authorization: `Bearer ${token}` };
      await fetch(`${weir.baseUrl}/v1/events`, { method: "POST", headers: authorized, body });
      await createClients(weir.baseUrl, token, "gRPC")
        .search.searchEvents({})
        .catch(() => undefined);
    }
    await weir.server.stop();
    const log = readFileSync(weir.server.logFile, "utf8");
    expect(log).toContain('"message":"Stopped"');
    for (const token of [good, bad, wrongScope]) {
      for (const part of token.split(".").slice(1)) expect(log).not.toContain(part);
    }
    expect(log).not.toContain("nobody's business");
    // A readiness probe may time out on a busy machine.
    const lines = weir.log().filter(({ message }) => message !== "Dependency is unavailable");
    expect(lines.filter(({ level }) => level === "warn" || level === "error")).toEqual([]);
  });
});
