import { spawnSync } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";

/** The states of a thread that runs, waits for a processor, or waits for a disk. macOS calls the last one U. */
const BUSY_STATE = /^[RDU]/;

/**
 * Whether the process or a descendant is busy at this moment: it runs, or waits only for a processor or a disk. Unlike CPU
 * time, this tells a starved process from an idle one however high the load is. False if the system does not say.
 */
export function isBusy(pid: number): boolean {
  return process.platform === "linux" ? isBusyOnLinux(pid) : isBusyByPs(pid);
}

function isBusyOnLinux(pid: number): boolean {
  return orEmpty(() => readdirSync(`/proc/${pid}/task`)).some((thread) => {
    const fieldsOf = (file: string): string[] =>
      // In `stat`, the state follows the command, which is in parentheses and may contain anything.
      orEmpty(
        () =>
          readFileSync(`/proc/${pid}/task/${thread}/${file}`, "utf8").split(")").at(-1)!.match(/\S+/g) ?? [],
      );
    return BUSY_STATE.test(fieldsOf("stat")[0] ?? "") || fieldsOf("children").map(Number).some(isBusyOnLinux);
  });
}

/** A process or thread can end at any moment. */
function orEmpty(read: () => string[]): string[] {
  try {
    return read();
  } catch {
    return [];
  }
}

function isBusyByPs(root: number): boolean {
  const { stdout, error } = spawnSync("ps", ["-A", "-o", "pid=", "-o", "ppid=", "-o", "state="], {
    encoding: "utf8",
  });
  const rows = error ? [] : stdout.split("\n").map((line) => line.trim().split(/\s+/));
  const isTreeBusy = (id: string): boolean =>
    rows.some(([pid = "", parent, state = ""]) =>
      pid === id ? BUSY_STATE.test(state) : parent === id && isTreeBusy(pid),
    );
  return isTreeBusy(String(root));
}
