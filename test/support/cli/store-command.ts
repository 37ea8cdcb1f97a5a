import { spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";

import { type TestCluster } from "../opensearch.ts";

/** A running `weir store` command. */
export interface StoreCommand extends Disposable {
  /** Its standard output and standard error so far. */
  output(): string;
  readonly ended: Promise<{ readonly code: number | null; readonly output: string }>;
  kill(): void;
}

/** Starts `weir store` on a database and a cluster. Disposing of it kills it. */
export function startStoreCommand(
  databaseUrl: string,
  cluster: Pick<TestCluster, "env">,
  args: string,
): StoreCommand {
  const bundle = process.env["WEIR_TEST_BUNDLE"]!;
  const cli = join(bundle, "weir.mjs");
  const env = { ...cluster.env, WEIR_DATABASE_URL: databaseUrl, NODE_COMPILE_CACHE: join(bundle, "cache") };
  const child = spawn(process.execPath, [cli, "store", ...args.split(" ")], { env });
  let output = "";
  for (const stream of [child.stdout, child.stderr])
    stream.on("data", (chunk: Buffer) => (output += String(chunk)));
  const ended = once(child, "close").then(([code]) => ({ code: code as number | null, output }));
  const kill = (): void => void child.kill("SIGKILL");
  return { output: () => output, ended, kill, [Symbol.dispose]: kill };
}

/** Runs `weir store`, and returns its output. It rejects with the output if the command fails. */
export async function runStoreCommand(...args: Parameters<typeof startStoreCommand>): Promise<string> {
  const { code, output } = await startStoreCommand(...args).ended;
  if (code !== 0) throw new Error(output);
  return output;
}
