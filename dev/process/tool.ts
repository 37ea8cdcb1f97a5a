import { execFile, type ExecFileException } from "node:child_process";
import { basename } from "node:path";

import { type Journal } from "./journal.ts";
import { trackChild } from "./reaper.ts";
import { type Owner } from "../database/owner.ts";
import { tailText } from "./log-tail.ts";
import { limitWait } from "./wait-limit.ts";

const MAX_OUTPUT_BYTES = 16 << 20;
const POLL_MS = 250;

/** How a tool is run. */
export interface ToolOptions {
  /** The start of the error message if the tool fails. */
  readonly failure: string;
  /** The tool's standard input. Empty by default. */
  readonly input?: string;
  readonly cwd?: string;
  readonly env?: NodeJS.ProcessEnv;
  readonly user?: Owner | undefined;
  /** How long the tool may be idle before it is killed. Default 5 minutes. See `WaitLimits`. */
  readonly timeoutMs?: number;
  /** Records the tool while it runs. See `trackChild`. */
  readonly journal?: Journal | undefined;
  readonly signal?: AbortSignal | undefined;
}

/**
 * Runs a tool and resolves with its standard output followed by its standard error. Rejects if the tool is missing,
 * fails or takes too long, with the last lines of its output. If the signal is aborted, rejects with its reason.
 */
export function runTool(command: string, args: readonly string[], options: ToolOptions): Promise<string> {
  const { failure, input = "", cwd, env, user, journal, signal, timeoutMs = 300_000 } = options;
  let late: string | undefined;
  return new Promise((resolve, reject) => {
    const tool = execFile(
      command,
      args,
      {
        maxBuffer: MAX_OUTPUT_BYTES,
        ...(cwd !== undefined && { cwd }),
        ...(env && { env }),
        ...user,
        ...(signal && { signal }),
      },
      (error: ExecFileException | null, stdout, stderr) => {
        if (error === null) resolve(stdout + stderr);
        else if (signal?.aborted === true) reject(signal.reason as Error);
        else if (late !== undefined)
          reject(new Error(`${failure}: it had not finished ${late}.\n${tailText(stdout + stderr)}`));
        else if (error.code === "ENOENT")
          reject(new Error(`${failure}: the command ${command} was not found.`));
        else reject(new Error(`${failure}:\n${tailText(stdout + stderr)}`, { cause: error }));
      },
    );
    if (tool.pid !== undefined) {
      const unregister = trackChild(
        { name: basename(command), pid: tool.pid, stopSignal: "SIGTERM" },
        journal,
      );
      const overdue = limitWait({ timeoutMs });
      const timer = setInterval(() => {
        late ??= overdue(tool.pid!);
        if (late === undefined) return;
        tool.kill("SIGKILL");
        // A process that the tool has started would keep its output open.
        for (const output of [tool.stdout, tool.stderr]) output?.destroy();
      }, POLL_MS);
      tool.once("exit", unregister).once("close", () => clearInterval(timer));
    }
    // If the tool exits before reading its input, its exit code decides the outcome.
    tool.stdin?.once("error", () => {});
    tool.stdin?.end(input);
  });
}
