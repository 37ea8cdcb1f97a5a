import { spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import { cpSync, mkdirSync, mkdtempSync, realpathSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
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
import { OLDEST_SAFE } from "#runtime/versions/safe.mjs";

import { runCli } from "../support/cli/status.ts";
import { createProject, nodePackage } from "../support/sdk/installed.ts";
import { INSTALL_MS } from "../support/install-limit.ts";
import { createTenantClients } from "../support/tenants.ts";
import { startWeir, type Weir } from "../support/weir.ts";

const ROOT = join(import.meta.dirname, "../..");

const TOO_OLD = "20.20.2";
/** Its line gets no fixes any more. */
const ABANDONED = "25.9.0";
const VULNERABLE = "26.10.0";
/** The oldest Node.js that Weir prefers to its own. */
const SAFE = OLDEST_SAFE["Node.js"][0]!;
const NEWEST = process.versions.node;
/** Like a binary for glibc on Alpine. */
const BROKEN = "broken";

const stack = new AsyncDisposableStack();
let nodes: Record<string, string>;
beforeAll(async () => {
  const project = stack.use(createProject());
  const versions = [TOO_OLD, ABANDONED, VULNERABLE, SAFE];
  await project.install(versions.map(nodePackage));
  const folder = realpathSync(project.folder);
  writeFileSync(join(folder, BROKEN), "#!/no/such/loader\n", { mode: 0o755 });
  nodes = { [NEWEST]: process.execPath, [BROKEN]: join(folder, BROKEN) };
  for (const each of versions) nodes[each] = join(folder, `node_modules/node${parseInt(each)}/bin/node`);
}, INSTALL_MS);
afterAll(() => stack.disposeAsync());

/** Creates an installed clone with the real entry points, in which Weir only prints the version of its Node.js. */
function createClone(bundled: string | undefined): string {
  const clone = mkdtempSync(join(tmpdir(), "weir-clone-"));
  onTestFinished(() => rmSync(clone, { recursive: true }));
  for (const path of [
    "package.json",
    "cli/weir.mjs",
    "dev/start.mjs",
    "dev/install.mjs",
    "dev/require-posix.mjs",
    "lib/runtime/versions",
  ])
    cpSync(join(ROOT, path), join(clone, path), { recursive: true });
  const lock = '{"packages": {}}';
  const files = {
    "package-lock.json": lock,
    "node_modules/.weir-installed": createHash("sha256").update(lock).digest("hex"),
    "node_modules/commander/index.js": "",
    "cli/main.ts": "export const main = () => console.log(process.versions.node, ...process.execArgv);",
    "dev/start.ts": "console.log(process.versions.node);",
  };
  const parentOf = (path: string): unknown => mkdirSync(dirname(join(clone, path)), { recursive: true });
  for (const [path, text] of Object.entries(files)) {
    parentOf(path);
    writeFileSync(join(clone, path), text);
  }
  if (bundled === undefined) return clone;
  const path = `node_modules/node-${process.platform}-${process.arch}/bin/node`;
  // With a broken link in .bin, no npm script can run.
  for (const link of bundled === BROKEN ? [path] : [path, "node_modules/.bin/node"]) {
    parentOf(link);
    symlinkSync(nodes[bundled]!, join(clone, link));
  }
  return clone;
}

/** Runs a command as a user who has installed this Node.js. */
function runAsUser(own: string, clone: string, command: string) {
  const env = { HOME: process.env["HOME"], PATH: `${dirname(nodes[own]!)}:${process.env["PATH"]}` };
  return spawnSync(command, { cwd: clone, env, shell: true, encoding: "utf8", timeout: 60_000 });
}

describe("npm start and weir choose the same Node.js", () => {
  const COMMANDS = ["npm start --silent", "cli/weir.mjs", "npm run --silent weir"];

  test.for([
    ["the user's safe one over the bundled one", SAFE, NEWEST, SAFE],
    ["the user's patch over a vulnerable bundled one", NEWEST, VULNERABLE, NEWEST],
    ["the bundled one over the user's vulnerable one", VULNERABLE, SAFE, SAFE],
    ["the bundled one over one that is too old", TOO_OLD, NEWEST, NEWEST],
    ["the user's if neither is safe, since it may have more fixes", ABANDONED, VULNERABLE, ABANDONED],
    ["a vulnerable bundled one over one that is too old", TOO_OLD, VULNERABLE, VULNERABLE],
    ["the user's vulnerable one if none is bundled", ABANDONED, undefined, ABANDONED],
    ["the user's vulnerable one if the bundled one cannot run", ABANDONED, BROKEN, ABANDONED],
  ] as const)("%s", ([, own, bundled, chosen]) => {
    const clone = createClone(bundled);
    const runs = COMMANDS.map((command) => runAsUser(own, clone, command));
    expect(runs).toMatchObject(COMMANDS.map(() => ({ stdout: `${chosen}\n`, status: 0 })));
  });

  test.for([
    ["is not installed", undefined],
    ["cannot run on this system", BROKEN],
  ])("they say what to install if the user's is too old and the bundled one %s", ([cause, bundled]) => {
    const clone = createClone(bundled);
    for (const command of COMMANDS) {
      const { status, stderr } = runAsUser(TOO_OLD, clone, command);
      expect(stderr).toMatch(new RegExp(`^Node.js 20.* ${cause}.* Install Node.js 26.*\\n$`));
      expect(status).toBeGreaterThan(0);
    }
  });

  test("the flags of Node.js survive the switch", () => {
    const { stdout } = runAsUser(
      VULNERABLE,
      createClone(NEWEST),
      "node --max-old-space-size=99 cli/weir.mjs",
    );
    expect(stdout).toBe(`${NEWEST} --max-old-space-size=99\n`);
  });
});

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
  const { stdout } = spawnSync(node, ["server/doctor/main.ts", "--json"], {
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
