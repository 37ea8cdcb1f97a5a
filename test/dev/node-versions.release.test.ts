import { spawnSync } from "node:child_process";
import { cpSync, mkdtempSync, readFileSync, realpathSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { Code, createClient, type Transport } from "@connectrpc/connect";
import {
  compressionBrotli,
  compressionGzip,
  createConnectTransport,
  createGrpcTransport,
  createGrpcWebTransport,
} from "@connectrpc/connect-node";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";

import { Health } from "#gen/health/v1/health_pb.ts";
import { SearchService } from "#gen/weir/v1/search_pb.ts";
import { OLDEST_SAFE } from "#runtime/versions/safe.ts";

import { runCli } from "../support/cli/status.ts";
import { createProject } from "../support/sdk/installed.ts";
import { INSTALL_MS } from "../support/install-limit.ts";
import { createTenantClients } from "../support/tenants.ts";
import { startWeir, type Weir } from "../support/weir.ts";

const ROOT = join(import.meta.dirname, "../..");

/** The releases of Ubuntu 22.04 and Debian 12, and the last line before the required one. */
const TOO_OLD = ["12.22.12", "18.20.4", "25.9.0"];
const VULNERABLE = "26.10.0";
const SAFE = OLDEST_SAFE["Node.js"][0]!;

const stack = new AsyncDisposableStack();
/** The path of each Node.js, by its version. */
const nodes: Record<string, string> = {};
beforeAll(async () => {
  const project = stack.use(createProject());
  const versions = [...TOO_OLD, VULNERABLE, SAFE];
  await project.install(versions.map(nodePackage));
  const folder = realpathSync(project.folder);
  for (const each of versions) nodes[each] = join(folder, `node_modules/node-${each}/bin/node`);
}, INSTALL_MS);
afterAll(() => stack.disposeAsync());

/** Returns the package that installs this Node.js as `node_modules/node-VERSION/bin/node`. */
function nodePackage(version: string): string {
  return `node-${version}@npm:node-linux-${process.arch}@${version}`;
}

test.for(TOO_OLD)(
  "on Node.js %s, weir and every npm script print one line that says what to install",
  (version) => {
    // Only the checks are copied, so a script that went on would fail with another message.
    const clone = mkdtempSync(join(tmpdir(), "weir-clone-"));
    onTestFinished(() => rmSync(clone, { recursive: true }));
    for (const path of [
      "package.json",
      "cli/weir.mjs",
      "dev/after-install.mjs",
      "dev/require-platform.mjs",
      "lib/runtime/versions",
    ])
      cpSync(join(ROOT, path), join(clone, path), { recursive: true });
    const { scripts, engines } = JSON.parse(readFileSync(join(ROOT, "package.json"), "utf8"));
    const startingNode = Object.values<string>(scripts).filter((script) => /\bnode /.test(script));
    expect(startingNode).toEqual(expect.arrayContaining([scripts.start, scripts.test]));
    const required = engines.node.replace(">=", "");
    const env = { PATH: dirname(nodes[version]!) };
    for (const command of ["cli/weir.mjs --version", ...startingNode]) {
      const { status, stdout, stderr } = spawnSync(command, {
        cwd: clone,
        env,
        shell: true,
        encoding: "utf8",
      });
      expect({ command, status, output: stdout + stderr }).toEqual({
        command,
        status: 2,
        output: `Node.js ${version} is too old for Weir. Install Node.js ${required} or newer from https://nodejs.org.\n`,
      });
    }
  },
);

type Compression = typeof compressionGzip;

/** A transport for each way in which a call can name its compression. */
function transports(baseUrl: string, sendCompression: Compression): Record<string, Transport> {
  const options = { baseUrl, sendCompression, compressMinBytes: -1, httpVersion: "1.1" } as const;
  return {
    Connect: createConnectTransport(options),
    "Connect GET": createConnectTransport({ ...options, useHttpGet: true }),
    gRPC: createGrpcTransport({ ...options, idleConnectionTimeoutMs: 100 }),
    "gRPC-Web": createGrpcWebTransport(options),
  };
}

const outcomeOf = (call: Promise<unknown>): Promise<string> =>
  call.then(
    () => "ok",
    ({ code, rawMessage }) => `${Code[code]}: ${rawMessage}`,
  );

/** The distinct outcomes of a compressed health check, unary and streaming, or of a search if there is a token. */
async function outcomes(weir: Weir, compression: Compression, token?: string): Promise<string[]> {
  const calls = Object.values(transports(weir.baseUrl, compression)).flatMap(
    (transport): Promise<unknown>[] => {
      if (token !== undefined) {
        const headers = { authorization: `Bearer ${token}` };
        return [createClient(SearchService, transport).searchEvents({ filter: 'id = "a"' }, { headers })];
      }
      const health = createClient(Health, transport);
      const stop = new AbortController();
      const watch = health.watch({}, { signal: stop.signal })[Symbol.asyncIterator]();
      return [health.check({}), watch.next().finally(() => stop.abort())];
    },
  );
  return [...new Set(await Promise.all(calls.map(outcomeOf)))];
}

function runDoctor(node: string, weir: Weir): unknown {
  const env = { WEIR_DATABASE_URL: weir.databaseUrl };
  const { stdout } = spawnSync(node, ["commands/doctor/main.ts", "--json"], {
    cwd: ROOT,
    env,
    encoding: "utf8",
  });
  return JSON.parse(stdout).findings.find(({ check }: { check: string }) => check === "Node.js version");
}

describe("on a vulnerable Node.js", () => {
  const WARNING = /Node\.js 26\.10\.0 has known vulnerabilities\. Install the newest release of Node\.js 26/;
  const REFUSED =
    "Unimplemented: This server does not accept Brotli for this call. Use gzip or no compression.";
  let weir: Weir;
  beforeAll(async () => {
    weir = stack.use(await startWeir({ node: nodes[VULNERABLE]!, serve: true }));
  });

  test("Weir runs, and says so in its log, the status and the doctor", async () => {
    expect(weir.log()).toContainEqual(expect.objectContaining({ message: expect.stringMatching(WARNING) }));
    await expect.poll(async () => (await runCli(weir, "status")).code, { timeout: 30_000 }).toBe(0);
    const { checks } = JSON.parse((await runCli(weir, "status", "--json")).stdout);
    expect(checks).toContainEqual(
      expect.objectContaining({ status: "warning", detail: expect.stringMatching(WARNING) }),
    );
    expect(runDoctor(nodes[VULNERABLE]!, weir)).toMatchObject({
      status: "note",
      message: "Node.js 26.10.0 has known vulnerabilities.",
    });
  });

  test("the launcher says so before anything else", () => {
    const folder = mkdtempSync(join(tmpdir(), "weir-data-"));
    onTestFinished(() => rmSync(folder, { recursive: true }));
    // The port is taken, so the start goes no further.
    const env = { WEIR_DEV_DATA_DIR: folder, WEIR_PORT: new URL(weir.baseUrl).port };
    const { stdout } = spawnSync(nodes[VULNERABLE]!, ["dev/start.ts"], { cwd: ROOT, env, encoding: "utf8" });
    expect(stdout).toMatch(WARNING);
  });

  test("callers without a token, and tenants, can use gzip but not Brotli", async () => {
    const { token } = await createTenantClients(weir, "acme");
    for (const each of [undefined, token]) {
      expect(await outcomes(weir, compressionBrotli, each)).toEqual([REFUSED]);
      expect(await outcomes(weir, compressionGzip, each)).toEqual(["ok"]);
    }
  });

  test("the operator's own callers can still use Brotli", async () => {
    expect(await outcomes(weir, compressionBrotli, await weir.token())).toEqual(["ok"]);
  });
});

test(`on Node.js ${SAFE}, Weir stores an event, has no warning, and accepts Brotli from anyone`, async () => {
  await using weir = await startWeir({ node: nodes[SAFE]!, serve: true, root: ROOT });
  expect((await runCli(weir, "publish", "--source", "/a", "--type", "b", "--wait")).code).toBe(0);
  expect(await outcomes(weir, compressionBrotli)).toEqual(["ok"]);
  expect(JSON.stringify(weir.log()) + (await runCli(weir, "status")).stdout).not.toContain("vulnerab");
  expect(runDoctor(nodes[SAFE]!, weir)).toMatchObject({ status: "ok" });
});
