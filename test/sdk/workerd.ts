import { spawn } from "node:child_process";
import { once } from "node:events";
import { readdirSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { build } from "vite";

import type { ScratchProject } from "../support/sdk/installed.ts";

/** A running workerd. */
export interface Worker extends AsyncDisposable {
  /** Returns the text of the response. */
  get(path: string): Promise<string>;
}

/** Bundles the project's worker.js and serves it with the project's workerd. It can reach only this machine. */
export async function startWorker(
  project: ScratchProject,
  env: Readonly<Record<string, string>>,
): Promise<Worker> {
  const { folder } = project;
  await build({
    root: folder,
    configFile: false,
    logLevel: "silent",
    ssr: { target: "webworker", noExternal: true, resolve: { conditions: ["workerd", "worker", "browser"] } },
    build: {
      ssr: "worker.js",
      rolldownOptions: {
        external: ["cloudflare:workers"],
        // As in Cloudflare's own plugin for Vite. Otherwise the entry point also exports shared values, which workerd rejects.
        preserveEntrySignatures: "strict",
        output: { codeSplitting: true, chunkFileNames: "[name]-[hash].js" },
      },
    },
  });
  // The first module is the entry point.
  const files = new Set(["worker.js", ...readdirSync(join(folder, "dist"))]);
  project.write(
    "config.capnp",
    `using Workerd = import "/workerd/workerd.capnp";
const config :Workerd.Config = (
  services = [
    (name = "main", worker = (
      compatibilityDate = "2025-06-01",
      modules = [${[...files].map((file) => `(name = "${file}", esModule = embed "dist/${file}")`).join()}],
      bindings = [${Object.entries(env)
        .map(([name, text]) => `(name = "${name}", text = "${text}")`)
        .join()}])),
    (name = "internet", network = (allow = ["local"]))],
  sockets = [(name = "http", address = "127.0.0.1:0", http = (), service = "main")]);`,
  );
  const { default: workerd } = createRequire(join(folder, "package.json"))("workerd") as { default: string };
  const child = spawn(workerd, ["serve", "config.capnp", "--verbose", "--control-fd=1"], {
    cwd: folder,
    env: {},
    stdio: ["ignore", "pipe", "inherit"],
  });
  const exited = once(child, "exit");
  for await (const line of createInterface(child.stdout)) {
    const { port } = JSON.parse(line) as { port: number };
    return {
      get: async (path) => (await fetch(`http://127.0.0.1:${port}/${path}`)).text(),
      async [Symbol.asyncDispose]() {
        child.kill("SIGKILL");
        await exited;
      },
    };
  }
  throw new Error("workerd exited before it listened");
}
