/** @module-tag kafka */
import { randomUUID } from "node:crypto";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { delimiter, join } from "node:path";
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from "vitest";

import { isServing } from "../../dev/launcher/http-probe.ts";
import { untilReady } from "../../dev/process/child.ts";
import { freePort } from "../../dev/process/ports.ts";
import { createEmptyDatabase } from "../support/database.ts";
import { kafkaBrokers } from "../support/event-log.ts";
import { INSTALL_MS } from "../support/install-limit.ts";
import { deleteTopics } from "../support/topic.ts";
import { expectEventually, start, START_MS, WEIR } from "../support/programs/installed.ts";
import { copyRepository, install, ROOT, shell, USER_ENV } from "../support/programs/package.ts";
import { expectStarter } from "./starter.ts";

const folder = mkdtempSync(join(tmpdir(), "weir-package-"));
const [repository, project] = [join(folder, "repository"), join(folder, "git")];
const MANUAL = readFileSync(join(ROOT, "docs/reference/platforms.md"), "utf8");
const NPM_12 = { PATH: `${join(folder, "npm/node_modules/.bin")}${delimiter}${USER_ENV["PATH"]}` };

/** Runs the command in a row of the manual's table, with more options at its end, in a new, empty project. */
async function follow(row: string, options: string, cwd: string, env: NodeJS.ProcessEnv): Promise<void> {
  const [, command] = new RegExp(`^\\| ${row} \\| \`(.*)\` \\|$`, "m").exec(MANUAL)!;
  mkdirSync(cwd);
  writeFileSync(join(cwd, "package.json"), "{}");
  await shell(cwd, `${command!.replace("URL", `file://${repository}`)} ${options}`, {
    ...env,
    npm_config_prefer_offline: "true",
    npm_config_audit: "false",
  });
}

beforeAll(async () => {
  await Promise.all([copyRepository(repository), install(join(folder, "npm"), "npm@12")]);
  if (!(await shell(folder, "npm --version", NPM_12)).startsWith("12."))
    throw new Error("npm 12 is not in use.");
  await follow("Install into a project from a git URL", "--omit=optional", project, NPM_12);
}, INSTALL_MS);

afterAll(() => rmSync(folder, { recursive: true, force: true }), INSTALL_MS);

describe("the package, installed from a git URL without the bundled PostgreSQL", () => {
  it("runs each process on existing services, and stops on SIGTERM", { timeout: START_MS * 2 }, async () => {
    const database = await createEmptyDatabase();
    const [name, port] = [`test.package.${randomUUID()}`, String(await freePort())];
    const topics = { WEIR_TOPIC_EVENTS: `${name}.events`, WEIR_TOPIC_DEAD_LETTERS: `${name}.dlq` };
    onTestFinished(async () => {
      await database[Symbol.asyncDispose]();
      await deleteTopics(kafkaBrokers(), Object.values(topics));
    });
    const env = {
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
    await expect(shell(project, `${WEIR} server`)).rejects.toMatchObject({
      code: 1,
      stderr: expect.stringContaining("`weir config` lists all settings") as string,
    });
  });
});

it.for([
  ["npm 12", NPM_12],
  ["the system's npm", {}],
] as const)("installs globally from a git URL with %s", { timeout: INSTALL_MS }, async ([, env]) => {
  const cwd = join(folder, randomUUID());
  await follow("Install globally from a git URL", "--prefix global", cwd, env);
  expect(await shell(cwd, "global/bin/weir help publish", env)).toContain("--source");
  await expectStarter(cwd, "global/bin/weir", env);
});
