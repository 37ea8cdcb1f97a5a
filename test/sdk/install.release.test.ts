import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";

import { runInProcess } from "../support/cli/command.ts";
import { blocksOf } from "../support/markdown.ts";
import { INSTALL_MS } from "../support/install-limit.ts";
import { startWeir } from "../support/weir.ts";
import { createProject, packSdk, type ScratchProject } from "../support/sdk/installed.ts";
import { untilConsuming } from "../support/sdk/running-consumer.ts";

const CONNECT = ["connect", "connect-web", "connect-node"].map((name) => `@connectrpc/${name}`);
const README_PEERS = /^npm install \S+ (.+)$/m.exec(blocksOf("sdk/README.md")[0]!.text)![1]!.split(" ");

const stack = new AsyncDisposableStack();
let tarball: string;
let env: Record<"WEIR_URL" | "WEIR_TOKEN", string>;
beforeAll(async () => {
  const tools = stack.use(createProject());
  ({ tarball } = await packSdk(tools));
  const weir = stack.use(await startWeir({ workers: true }));
  await untilConsuming(weir);
  const scope = "events.write events.read subscriptions.write deliveries.pull";
  env = { WEIR_URL: weir.baseUrl, WEIR_TOKEN: await weir.token({ scope }) };
}, INSTALL_MS);
afterAll(() => stack.disposeAsync());

async function expectToWork(project: ScratchProject): Promise<void> {
  const installed = await project.run("npm", ["ls", "--all", "--parseable"]);
  expect(installed.match(/@connectrpc\/connect$/gm)).toHaveLength(1);
  expect(await project.run("node", ["main.js"], env)).toBe("works\nreceipt\n");
}

describe("the SDK installs and works", { timeout: INSTALL_MS }, () => {
  test.each(["2.3.2", "latest"])("in an application on Connect %s, with flat memory", async (version) => {
    using project = createProject();
    await project.install(CONNECT.map((name) => `${name}@${version}`));
    await project.install([tarball, "@connectrpc/connect-query"]);
    await expectToWork(project);
    expect(await project.run("node", ["--expose-gc", "memory.js"])).toBe("flat flat flat\n");
  });

  test("as the README says, before Connect-Web and Connect-Query", async () => {
    using project = createProject();
    await project.install([tarball, ...README_PEERS]);
    await project.install(["@connectrpc/connect-web", "@connectrpc/connect-query"]);
    await expectToWork(project);
  });

  test("with the schemas of Valibot and ArkType, whose types it infers and which the CLI converts", async () => {
    using project = createProject();
    await project.install([tarball, "valibot@1.6.0", "@valibot/to-json-schema@1.8.1", "arktype@3.0.11"]);
    project.write(
      "schemas.ts",
      `import { toStandardJsonSchema } from "@valibot/to-json-schema";
import { type } from "arktype";
import * as v from "valibot";
export const schemas = { a: type({ to: "string[]" }), v: toStandardJsonSchema(v.object({ to: v.array(v.string()) })) };`,
    );
    project.write(
      "publish.ts",
      `import { createTestClient } from "@weir/sdk/testing";
import { schemas } from "./schemas.js";
const weir = createTestClient({ schemas });
for (const type of ["a", "v"] as const) {
  await weir.publish({ source: "/", type, data: { to: [type] } });
  // @ts-expect-error
  await weir.publish({ source: "/", type, data: { to: [1] } }).catch(({ message }) => console.log(message));
}
console.log(weir.published.flatMap(({ data }) => data.to).join());`,
    );
    await project.run("tsc", ["publish.ts", "--strict", "--skipLibCheck", "--module", "nodenext"]);
    expect(await project.run("node", ["publish.js"])).toMatch(/^(.* data\.to\[0\]: .*\n){2}a,v\n$/);
    const { stdout } = await runInProcess([
      "types",
      "generate",
      "--from",
      join(project.folder, "schemas.ts"),
    ]);
    expect(stdout.match(/to: string\[\]/g)).toHaveLength(2);
  });
});
