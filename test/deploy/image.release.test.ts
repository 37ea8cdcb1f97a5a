import { spawnSync } from "node:child_process";
import { chmodSync, cpSync, globSync, mkdirSync, mkdtempDisposableSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { delimiter, join, resolve } from "node:path";
import { expect, test } from "vitest";

import { copyRepository, shell, USER_ENV } from "../support/programs/package.ts";
import { expectFirstWebhook } from "../support/deliveries/first-webhook.ts";
import { INSTALL_MS } from "../support/install-limit.ts";
import { read } from "./files.ts";

const NPM = { npm_config_prefer_offline: "true", npm_config_audit: "false" };
const ABSOLUTE_PATH = /(?<=^|[\s=])\//g;

/** A stage of the Dockerfile, with a folder as the root of its file system. */
interface Stage {
  readonly root: string;
  cwd: string;
  readonly env: NodeJS.ProcessEnv;
  entryPoint?: string;
}

/** Like the base image, a stage has Node.js in /usr/local/bin. */
function createStage(root: string): Stage {
  const bin = join(root, "usr/local/bin");
  mkdirSync(bin, { recursive: true });
  symlinkSync(process.execPath, join(bin, "node"));
  return { root, cwd: root, env: { ...NPM, PATH: `${bin}${delimiter}${USER_ENV["PATH"]}` } };
}

/** Runs the Dockerfile's instructions on `folder`/context, with each stage in a folder beside it. Returns the last. */
async function build(folder: string): Promise<Stage> {
  let stage!: Stage;
  for (const [, instruction, text = ""] of read("Dockerfile").matchAll(/^([^#\s]+) (.*)/gm)) {
    const inStage = (): string => text.replaceAll(ABSOLUTE_PATH, `${stage.root}/`);
    switch (instruction) {
      case "FROM":
        stage = createStage(join(folder, / AS (\w+)/.exec(text)?.[1] ?? "image"));
        break;
      case "WORKDIR":
        stage.cwd = resolve(stage.cwd, inStage());
        mkdirSync(stage.cwd, { recursive: true });
        break;
      case "COPY": {
        const [, from = "context", source] = /^(?:--from=(\w+) )?(\S+) \S+$/.exec(text)!;
        const target = resolve(stage.cwd, inStage().split(" ").at(-1)!);
        cpSync(join(folder, from, source!), target, { recursive: true, verbatimSymlinks: true });
        break;
      }
      case "RUN":
        await shell(stage.cwd, inStage(), stage.env);
        break;
      case "ENV":
        for (const [, name, value] of text.matchAll(/(\w+)=(\S+)/g)) stage.env[name!] = value;
        break;
      case "ENTRYPOINT":
        stage.entryPoint = (JSON.parse(text) as string[]).join(" ");
        break;
      default:
        if (!["ARG", "USER", "EXPOSE", "CMD"].includes(instruction!))
          throw new Error(`This test cannot run ${instruction} yet.`);
    }
  }
  return stage;
}

test("the Dockerfile's commands make an installation that serves", { timeout: INSTALL_MS }, async () => {
  using folder = mkdtempDisposableSync(join(tmpdir(), "weir-image-"));
  const context = join(folder.path, "context");
  await copyRepository(context);
  for (const ignored of globSync(read("Dockerfile.dockerignore").trim().split("\n"), { cwd: context }))
    rmSync(join(context, ignored), { recursive: true, force: true });
  // As in a clone that was made under umask 027. COPY keeps these modes, and makes root the owner.
  await shell(context, "chmod -R g-w,o-rwx .");
  const { cwd, env, entryPoint } = await build(folder.path);
  rmSync(join(folder.path, "build"), { recursive: true });
  expect(globSync("app/node_modules/{pg,typescript,@typescript}", { cwd })).toEqual(["app/node_modules/pg"]);
  // Only root can run a command as the image's user. For any other caller, the modes have to show it.
  const user = process.getuid?.() === 0 ? { uid: 1000, gid: 1000 } : {};
  chmodSync(folder.path, 0o755);
  const version = spawnSync(`${entryPoint} --version`, { cwd, env, ...user, shell: true, encoding: "utf8" });
  expect(version).toMatchObject({ status: 0, stderr: "" });
  const closedToOthers = "! -perm -o=r -o -perm -u=x ! -perm -o=x";
  expect(await shell(cwd, `find app ! -type l \\( ${closedToOthers} \\) | head`)).toBe("");
  // The flag comes before the setting.
  const serve = `${entryPoint} serve --port "$PORT"`;
  await expectFirstWebhook({ cwd, weir: entryPoint!, serve, env: { ...env, WEIR_PORT: "0" } });
});
