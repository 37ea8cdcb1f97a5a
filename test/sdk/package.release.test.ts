import { once } from "node:events";
import { globSync, mkdirSync } from "node:fs";
import { createServer } from "node:http";
import { type AddressInfo } from "node:net";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";

import { createWeirClient } from "../../sdk/index.ts";
import { INSTALL_MS } from "../support/install-limit.ts";
import { startWeir, type Weir } from "../support/weir.ts";
import { installPackedSdk, JEST, type ScratchProject } from "../support/sdk/installed.ts";
import { untilConsuming } from "../support/sdk/running-consumer.ts";
import { startWorker, type Worker } from "./workerd.ts";

const RUNTIMES = ["bun@1.5.0", "deno@2.9.10", "workerd@1.20270101.1"];
const TS_JEST = [JEST, "ts-jest@29.4.16", "typescript@5.9.3"];

const stack = new AsyncDisposableStack();
let project: ScratchProject;
let weir: Weir;
let env: Record<"WEIR_URL" | "WEIR_TOKEN", string>;
beforeAll(async () => {
  project = stack.use(await installPackedSdk([...RUNTIMES, ...TS_JEST]));
  weir = stack.use(await startWeir({ workers: true }));
  await untilConsuming(weir);
  const scope = "events.write events.read subscriptions.write deliveries.pull";
  env = { WEIR_URL: weir.baseUrl, WEIR_TOKEN: await weir.token({ scope }) };
}, INSTALL_MS);
afterAll(() => stack.disposeAsync());

/** Runs the installed program that matches the pattern. Bun and Deno have a package for each platform. */
function run(pattern: string, ...args: readonly string[]): Promise<string> {
  const [program] = globSync(`node_modules/${pattern}`, { cwd: project.folder }).filter(
    (path) => !/musl/.test(path),
  );
  return project.run(program!, args, { ...env, DO_NOT_TRACK: "1", DENO_NO_UPDATE_CHECK: "1" });
}

test.each([
  ["Bun", "@oven/*/bin/bun", []],
  ["Deno", "@deno/*/deno", ["run", "--allow-env", "--allow-read=.", "--allow-net=127.0.0.1"]],
])("a service runs on %s, and its process ends", async (_, program, flags) => {
  expect(await run(program, ...flags, "main.js")).toBe("works\nreceipt\n");
});

// NestJS sets its projects up in these two ways.
test.each(["commonjs", "nodenext"])(
  "a CommonJS project with the module option %s has types, and runs in ts-jest",
  async (module) => {
    mkdirSync(join(project.folder, module));
    const compilerOptions = {
      module,
      target: "es2021",
      skipLibCheck: true,
      isolatedModules: module === "nodenext",
    };
    project.write(`${module}/tsconfig.json`, JSON.stringify({ compilerOptions }));
    project.write(
      `${module}/package.json`,
      JSON.stringify({ jest: { transform: { "^.+\\.(t|j)s$": "ts-jest" } } }),
    );
    project.write(
      `${module}/orders.spec.ts`,
      `import { expect, test } from "@jest/globals";
import { createWeirClient } from "@weir/sdk";
import { SearchService } from "@weir/sdk/gen/weir/v1/search_pb";
import { TailError } from "@weir/sdk/tail";

test("an invalid filter ends a tail", async () => {
  const weir = createWeirClient({ baseUrl: process.env.WEIR_URL, token: process.env.WEIR_TOKEN });
  await expect(weir.tail({ filter: "(" })[Symbol.asyncIterator]().next()).rejects.toThrow(TailError);
  // @ts-expect-error
  weir.missing;
  // @ts-expect-error
  TailError.missing;
  // @ts-expect-error
  SearchService.missing;
});`,
    );
    await project.run("node", ["node_modules/typescript/bin/tsc", "--noEmit", "-p", module]);
    const jest = [
      "node_modules/jest/bin/jest.js",
      "--json",
      "--cacheDirectory=.cache",
      "-c",
      `${module}/package.json`,
    ];
    expect(JSON.parse(await project.run("node", jest, env))).toMatchObject({
      success: true,
      numPassedTests: 1,
    });
  },
  INSTALL_MS,
);

describe("on workerd, with one client for all requests", () => {
  let worker: Worker;
  beforeAll(async () => {
    worker = await startWorker(project, env);
  });
  afterAll(() => worker[Symbol.asyncDispose]());

  test("concurrent first requests publish and read", async () => {
    expect(await Promise.all(Array.from({ length: 5 }, () => worker.get("service")))).toEqual(
      Array(5).fill("works"),
    );
  });

  test("requests with one key are all stored, each in call order, even after one ended in mid-publish", async () => {
    await worker.get("abandon?abandoned");
    const requests = ["a", "b", "c", "d"].map((request) => [1, 2, 3].map((number) => `${request}${number}`));
    expect(await Promise.all(requests.map((ids) => worker.get(`publish?${ids.join()}`)))).toEqual(
      requests.map((ids) => ids.map((id) => `events/%2Fworker:${id}`).join()),
    );
    const stored: string[] = [];
    const client = createWeirClient({ baseUrl: env.WEIR_URL, token: env.WEIR_TOKEN });
    const fromTime = new Date(Date.now() - 600_000);
    for await (const { id } of client.tail({ filter: 'source = "/worker" id != "abandoned"', fromTime }))
      if (stored.push(id) === requests.flat().length) break;
    expect(requests.map((ids) => stored.filter((id) => ids.includes(id)))).toEqual(requests);
  });

  test("a publisher at module level is refused", async () => {
    expect(await worker.get("globalPublisher")).toMatch(/^TypeError: Requests cannot share a publisher/);
  });

  test("no redirect is followed", async () => {
    const paths: unknown[] = [];
    await using server = createServer(({ url }, response) => {
      paths.push(url);
      response.writeHead(307, { location: "/elsewhere" }).end();
    });
    await once(server.listen(0, "127.0.0.1"), "listening");
    const { port } = server.address() as AddressInfo;
    expect(await worker.get(`get?http://127.0.0.1:${port}`)).toMatch(/^Unexpected response: HTTP 307/);
    expect(paths).toEqual(["/weir.v1.SearchService/GetEvent"]);
  });
});
