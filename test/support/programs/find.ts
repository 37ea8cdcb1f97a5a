import { execFile, spawnSync } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";

/** The deploy/ folder. */
export const DEPLOY: string = join(import.meta.dirname, "../../../deploy");

/** A program, and any arguments that belong to its name. */
export type Command = readonly [program: string, ...args: string[]];

/**
 * Returns the first of these commands that succeeds with the argument `probe`. If none does, prints a notice so that
 * its tests can be skipped. With WEIR_TEST_INTEROP=required, throws instead.
 */
export function findProgram(probe: string, ...commands: readonly Command[]): Command | undefined {
  const found = commands.find(([program, ...args]) => spawnSync(program, [...args, probe]).status === 0);
  return found ?? reportMissing(commands[0]!.join(" "));
}

/** Like {@link findProgram}, for a pg_dump that can dump the tests' PostgreSQL 18. */
export function findPgDump(): Command | undefined {
  const { stdout } = spawnSync("pg_dump", ["--version"], { encoding: "utf8" });
  return Number(/\d+/.exec(stdout)?.[0]) >= 18 ? ["pg_dump"] : reportMissing("pg_dump 18");
}

function reportMissing(name: string): undefined {
  const missing = `${name} is not installed. See .ci/run for how to install it.`;
  if (process.env["WEIR_TEST_INTEROP"] === "required") throw new Error(missing);
  process.stderr.write(`\nSKIPPED: ${missing}\nSet WEIR_TEST_INTEROP=required to make this a failure.\n\n`);
  return undefined;
}

/** Runs a command with only these variables, and returns its output. If it fails, the error has its output. */
export async function run(
  [program, ...own]: Command,
  args: readonly string[],
  variables: Readonly<Record<string, string>> = {},
): Promise<string> {
  const env = { PATH: process.env["PATH"], HOME: process.env["HOME"], ...variables };
  const { stdout } = await promisify(execFile)(program, [...own, ...args], { env }).catch(
    (error: Error & { stdout?: string }) => {
      throw new Error(`${error.message}\n${error.stdout ?? ""}`, { cause: error });
    },
  );
  return stdout;
}
