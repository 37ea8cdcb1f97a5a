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
  const { code, checks } = await runStatus(weir);
  const problems = checks.filter(({ status }) => status === "problem");
  return { code, problems: Object.fromEntries(problems.map(({ name, detail }) => [name, detail])) };
}

/** Each row of `weir status` as "status: detail", by its part. */
export async function readRows(weir: Weir): Promise<Readonly<Record<string, string>>> {
  const { checks } = await runStatus(weir);
  return Object.fromEntries(checks.map(({ name, status, detail }) => [name, `${status}: ${detail}`]));
}

async function runStatus(weir: Weir) {
  const { code, stdout } = await runCli(weir, "status", "--json");
  const { checks } = JSON.parse(stdout) as { checks: Record<"name" | "status" | "detail", string>[] };
  return { code, checks };
}

/** Counts all events with `weir stats`, and returns what the result says about its completeness. */
export async function readCompleteness(
  weir: Weir,
): Promise<Record<"complete" | "mayBeLost" | "storingBehind", boolean>> {
  const { complete, mayBeLost, storingBehind } = JSON.parse((await runCli(weir, "stats", "--json")).stdout);
  return { complete, mayBeLost, storingBehind };
}
