import { spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";

import { createWeirClient, DeliveryState, type WeirClient } from "../../sdk/index.ts";
import { installPackedSdk, type ScratchProject } from "../support/sdk/installed.ts";
import { INSTALL_MS } from "../support/install-limit.ts";
import { startWeir, type Weir } from "../support/weir.ts";
import { blocksOf, ROOT } from "../support/markdown.ts";

// Compiles the example's files in a project with NestJS and the packed SDK, and runs them.

const PAGES = [
  "docs/guides/running-a-consumer.md",
  "docs/guides/nestjs.md",
  "docs/reference/delivery-topics.md",
];
const NEST = ["common", "core", "testing"].map((name) => `@nestjs/${name}@12.9.0`);
const CONSUMER_SCOPES = "deliveries.pull:imports deliveries.pull:failed-imports";

/** The files that the guide leaves to the reader. An import lasts until the standard input ends. */
const APPLICATION = {
  "schemas.ts": `import { z } from "zod";
export const schemas = { "doc.import.requested": z.object({ file: z.string() }) };`,
  "imports.ts": `import { text } from "node:stream/consumers";
export class Imports {
  async run(id: string, _file: string, _options: object) {
    console.log("Importing", id);
    await text(process.stdin);
    console.log("Imported", id);
  }
  async markFailed(id: string, reason: string) { console.log("Marked", id, reason); }
  onApplicationShutdown() { console.log("Closed"); }
}`,
  "main.ts": `import { Module } from "@nestjs/common";
import { NestFactory } from "@nestjs/core";
import { ImportsConsumer } from "./imports.consumer.js";
import { Imports } from "./imports.js";
@Module({ providers: [Imports, ImportsConsumer] })
class AppModule {}
process.once("SIGTERM", () => console.log("Stopping"));
(await NestFactory.createApplicationContext(AppModule)).enableShutdownHooks();`,
};

const stack = new AsyncDisposableStack();
let project: ScratchProject;
let weir: Weir;
let client: WeirClient;
let env: Record<string, string>;
beforeAll(async () => {
  project = stack.use(await installPackedSdk([...NEST, "reflect-metadata@0.2.2", "rxjs@7.8.2", "zod@4.7.4"]));
  for (const { text } of PAGES.flatMap(blocksOf).filter(({ language }) => language === "ts"))
    project.write(/^\/\/ (\S+)/.exec(text)![1]!, text);
  for (const [name, text] of Object.entries(APPLICATION)) project.write(name, text);
  const flags =
    "--strict --skipLibCheck --experimentalDecorators --module nodenext --target es2024 --types node";
  await project
    .run("tsc", [
      ...flags.split(" "),
      "--typeRoots",
      join(ROOT, "node_modules/@types"),
      "main.ts",
      "imports.test.ts",
      "typed-failures.ts",
    ])
    .catch((error: { stdout: string }) => Promise.reject(new Error(error.stdout)));
  weir = stack.use(await startWeir({ workers: true }));
  client = createWeirClient({ baseUrl: weir.baseUrl, token: () => weir.token() });
  env = { WEIR_URL: weir.baseUrl, WEIR_TOKEN: await weir.token() };
  await project.run("node", ["subscriptions.js"], env);
}, INSTALL_MS);
afterAll(() => stack.disposeAsync());

async function startApplication(scope: string) {
  const child = spawn(process.execPath, ["main.js"], {
    cwd: project.folder,
    env: { ...env, WEIR_TOKEN: await weir.token({ scope }) },
  });
  onTestFinished(() => void child.kill("SIGKILL"));
  let output = "";
  for (const stream of [child.stdout, child.stderr])
    stream.setEncoding("utf8").on("data", (text: string) => (output += text));
  return { child, closed: once(child, "close"), output: () => output };
}

const requestImport = (id: string, data: object) =>
  client.publish({ source: "/docs", type: "doc.import.requested", id, data });

test("the guide's integration test passes", async () => {
  expect(await project.run("node", ["--test", "--test-reporter=tap", "imports.test.js"], env)).toContain(
    "# pass 1",
  );
});

test("on SIGTERM, a running import finishes and is acknowledged before the application closes", async () => {
  const { child, closed, output } = await startApplication(CONSUMER_SCOPES);
  const { name: event } = await requestImport("slow", { file: "slow.zip" });
  await expect.poll(output).toContain("Importing slow");
  child.kill("SIGTERM");
  await expect.poll(output).toContain("Stopping");
  child.stdin.end();
  await closed;
  expect(output()).toMatch(/Imported slow[^]*Closed/);
  const { deliveries } = await client.deliveries.listDeliveries({ parent: "subscriptions/imports", event });
  expect(deliveries).toMatchObject([{ state: DeliveryState.DELIVERED, attemptCount: 1 }]);
});

test("the application ends if a consumer cannot pull", async () => {
  const { closed, output } = await startApplication("deliveries.pull:imports");
  await closed;
  expect(output()).toMatch(/permission_denied[^]*Closed/);
});

test("a rejected import is compensated, and another publisher's failure event is not delivered", async () => {
  const { name: event } = await client.publish({
    source: "/docs",
    type: "weir.subscription.event_failed",
    subject: "subscriptions/imports",
  });
  await expect.poll(() => client.get(event)).toBeDefined();
  const { deliveries } = await client.deliveries.listDeliveries({
    parent: "subscriptions/failed-imports",
    event,
  });
  expect(deliveries).toEqual([]);

  const { output } = await startApplication(CONSUMER_SCOPES);
  await requestImport("empty", {});
  await expect.poll(output).toContain("Marked empty REJECTED");
});
