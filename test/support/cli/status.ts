import { type Weir } from "../weir.ts";
import { type Run, runWithEnv } from "./command.ts";

/** Runs a command in this process against a Weir, with a token that has every scope. */
export async function runCli(weir: Weir, ...args: readonly string[]): Promise<Run> {
  return runWithEnv({ WEIR_URL: weir.baseUrl, WEIR_TOKEN: await weir.token() }, args);
}

/** The exit code of `weir status`, and the detail of each problem by its part. */
export async function readStatus(
  weir: Weir,
): Promise<{ readonly code: number | null; readonly problems: Readonly<Record<string, string>> }> {
  const { code, stdout } = await runCli(weir, "status", "--json");
  const { checks } = JSON.parse(stdout) as { checks: Record<"name" | "status" | "detail", string>[] };
  const problems = checks.filter(({ status }) => status === "problem");
  return { code, problems: Object.fromEntries(problems.map(({ name, detail }) => [name, detail])) };
}
