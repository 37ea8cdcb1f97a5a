/** @module-tag kafka */
import { randomUUID } from "node:crypto";
import { chmodSync, globSync, mkdtempSync, readFileSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { delimiter, dirname, join } from "node:path";
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from "vitest";

import { isServing } from "../../dev/launcher/http-probe.ts";
import { type Child, startChild, untilReady } from "../../dev/process/child.ts";
import { freePort } from "../../dev/process/ports.ts";
import { createEmptyDatabase } from "../support/database.ts";
import { kafkaBrokers } from "../support/event-log.ts";
import { deleteTopics } from "../support/topic.ts";
import { copyRepository, install, ROOT, shell, USER_ENV } from "./package.ts";

// Installs the package as a user would. Dependencies come from npm's cache or the registry.

const WEIR = "node_modules/.bin/weir";
const INSTALL_MS = 1_200_000;
const START_MS = 120_000;

const folder = mkdtempSync(join(tmpdir(), "weir-package-"));
const repository = join(folder, "repository");
const [fromTarball, fromGit] = [join(folder, "tarball"), join(folder, "git")];

beforeAll(async () => {
  // Otherwise, when the tests run as root, PostgreSQL's files go to a fallback folder.
  chmodSync(folder, 0o711);
  await copyRepository(repository);
  symlinkSync(join(ROOT, "node_modules"), join(repository, "node_modules"));
  const tarball = await shell(repository, "npm pack --silent");
  // One at a time, because each keeps a core busy, and other test files run meanwhile.
  await install(fromTarball, `--ignore-scripts ../repository/${tarball}`);
  await install(fromGit, `--omit=optional git+file://${repository}`);
}, INSTALL_MS);

afterAll(() => rmSync(folder, { recursive: true, force: true }), INSTALL_MS);

async function start(cwd: string, command: string, env: NodeJS.ProcessEnv): Promise<Child> {
  const child = await startChild({
    name: `weir ${command}`,
    command: join(cwd, WEIR),
    args: command.split(" "),
    cwd,
    env: { ...USER_ENV, ...env },
    logFile: join(cwd, `${command}.log`),
  });
  onTestFinished(() => child.stop(), START_MS);
  return child;
}

async function expectEventually(cwd: string, line: string, text: string, env = {}): Promise<void> {
  const check = async (): Promise<void> => expect(await shell(cwd, line, env)).toContain(text);
  await vi.waitFor(check, { timeout: 60_000, interval: 500 });
}

describe("the package, installed from a tarball without install scripts", () => {
  const project = fromTarball;

  it(
    "runs all of Weir in the current folder, and its panel's commands work",
    { timeout: START_MS * 2 },
    async () => {
      const port = String(await freePort());
      const launcher = await start(project, "start --demo", { WEIR_PORT: port });
      const output = (): string => readFileSync(launcher.logFile, "utf8");
      await untilReady(launcher, () => output().includes("Ctrl-C stops"), { timeoutMs: START_MS });
      const lineOf = (prefix: string): string =>
        output()
          .split("\n")
          .find((line) => line.startsWith(prefix))!;
      expect(output()).toContain(`Logs: ${join(project, ".weir/log")}\n`);

      const [id] = /hello-\d+/.exec(await shell(project, lineOf("curl ")))!;
      await expectEventually(project, lineOf("WEIR_URL="), id);
      const env = { WEIR_URL: `http://127.0.0.1:${port}`, WEIR_TOKEN: await shell(project, `${WEIR} token`) };
      await expectEventually(project, `${WEIR} subscriptions list`, "demo-legacy-crm", env);
      // The demo's schemas were checked in a worker thread, whose script has a path of its own.
      expect(await shell(project, `${WEIR} types generate`, env)).toContain("interface ComAcmeOrderPlaced");
      const [script] = /assets\/[\w-]+\.js/.exec(await (await fetch(`${env.WEIR_URL}/console/`)).text())!;
      expect((await fetch(`${env.WEIR_URL}/console/${script}`)).status).toBe(200);
      expect((await fetch(`${env.WEIR_URL}/portal/`)).status).toBe(200);
      expect(await (await fetch(`${env.WEIR_URL}/openapi.json`)).text()).toContain("Creates a subscription.");

      await launcher.stop();
      expect(launcher.exit()).toEqual({ code: 0, signal: null });
    },
  );

  it("has the SDK, with types", async () => {
    const script = `
      const { createWeirClient } = await import("@weir/platform/sdk");
      const { createWeirAdminClient } = await import("@weir/platform/sdk/admin");
      console.log(typeof createWeirClient, typeof createWeirAdminClient);`;
    expect(await shell(project, `node --input-type=module -e '${script}'`)).toBe("function function");
    expect(globSync("node_modules/@weir/platform/dist/sdk/index.d.ts", { cwd: project })).toHaveLength(1);
  });

  it("has only the manual of the Python package", () => {
    const cwd = join(project, "node_modules/@weir/platform");
    expect(globSync("{,dist/}sdk/python/*", { cwd })).toEqual(["sdk/python/README.md"]);
  });

  it("depends on every library that it loads, even lazily", () => {
    const installed = join(project, "node_modules/@weir/platform");
    const { dependencies } = JSON.parse(readFileSync(join(installed, "package.json"), "utf8")) as {
      readonly dependencies: object;
    };
    // The samples are text for receivers, with imports of their own.
    const exclude = ["dist/console/**", "dist/core/signatures/samples/**"];
    const files = globSync("dist/**/*.js", { cwd: installed, exclude });
    const library = /(?:\sfrom |\b(?:import|require)\()"((?:@[\w-]+\/)?\w[\w.-]*)(?:\/[^"]*)?"[;)]/g;
    const loaded = new Set(
      files.flatMap((file) =>
        [...readFileSync(join(installed, file), "utf8").matchAll(library)].map(([, name]) => name!),
      ),
    );
    expect(loaded).toContain("pino-pretty");
    expect([...loaded].filter((name) => !(name in dependencies))).toEqual([]);
  });

  it("has the manual, which its messages refer to", () => {
    expect(globSync("node_modules/@weir/platform/docs/settings.md", { cwd: project })).toHaveLength(1);
  });

  it("has the licences of the console's fonts", () => {
    const licences = readFileSync(
      join(project, "node_modules/@weir/platform/dist/console/dist/licenses.md"),
      "utf8",
    );
    expect(licences.match(/^SIL OPEN FONT LICENSE Version/gm)).toHaveLength(2);
  });
});

describe("the package, installed from a git URL without the bundled PostgreSQL and Node.js", () => {
  const project = fromGit;
  // As in a container, the system's Node.js must be new enough.
  const PATH = `${dirname(process.execPath)}${delimiter}${USER_ENV["PATH"]}`;

  it("runs each process on existing services, and stops on SIGTERM", { timeout: START_MS * 2 }, async () => {
    const database = await createEmptyDatabase();
    const [name, port] = [`test.package.${randomUUID()}`, String(await freePort())];
    const topics = { WEIR_TOPIC_EVENTS: `${name}.events`, WEIR_TOPIC_DEAD_LETTERS: `${name}.dlq` };
    onTestFinished(async () => {
      await database[Symbol.asyncDispose]();
      await deleteTopics(kafkaBrokers(), Object.values(topics));
    });
    const env = {
      PATH,
      ...topics,
      WEIR_TOPIC_DELIVERY_RESULTS: "off",
      WEIR_TOPIC_DELIVERY_DEAD_LETTERS: "off",
      WEIR_TOPIC_DELIVERY_STATE: "off",
      WEIR_PERSIST_GROUP: name,
      WEIR_KAFKA_BROKERS: kafkaBrokers(),
      WEIR_DATABASE_URL: database.url,
      WEIR_JWT_ALGORITHM: "HS256",
      WEIR_JWT_ISSUER: "weir-dev",
      WEIR_JWT_SECRET: randomUUID(),
      WEIR_PORT: port,
      WEIR_STOP_DELAY: "0s",
    };
    await shell(project, `${WEIR} migrate`, env);
    const [server, workers] = [await start(project, "server", env), await start(project, "workers", env)];
    const client = {
      PATH,
      WEIR_URL: `http://127.0.0.1:${port}`,
      WEIR_TOKEN: await shell(project, `${WEIR} token`, env),
    };
    await untilReady(server, () => isServing(`${client.WEIR_URL}/readyz`), { timeoutMs: START_MS });

    await shell(project, `${WEIR} publish --source /package --type com.example.installed`, client);
    await expectEventually(project, `${WEIR} search`, "com.example.installed", client);

    await Promise.all([server.stop(), workers.stop()]);
    expect([server.exit()?.code, workers.exit()?.code]).toEqual([0, 0]);
  });

  it("passes on a process's exit code, and names commands as they are installed", async () => {
    await expect(shell(project, `${WEIR} server`, { PATH })).rejects.toMatchObject({
      code: 1,
      stderr: expect.stringContaining("`weir config` lists all settings") as string,
    });
  });
});

describe("the workspaces", () => {
  it("pack the SDK with its code, without an earlier build", { timeout: START_MS }, async () => {
    expect(await shell(repository, "npm pack --workspace sdk --dry-run --json --silent")).toContain(
      "dist/sdk/index.js",
    );
  });

  it("refuse to pack the CLI alone", async () => {
    await expect(shell(repository, "npm pack --workspace cli")).rejects.toThrow("part of @weir/platform");
  });
});
