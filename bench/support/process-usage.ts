import { readdirSync, readFileSync } from "node:fs";

// Reads Linux's /proc. See proc(5) for the fields of stat and status.

const TICKS_PER_SECOND = 100;
/** Positions in stat, counted from the field that follows the process name. */
const [PARENT, USER, SYSTEM, EXITED_CHILDREN_USER, EXITED_CHILDREN_SYSTEM] = [1, 11, 12, 13, 14] as const;

/** The user and system CPU time of these processes so far. Undefined on systems without /proc. */
export function cpuSeconds(pids: readonly number[]): number | undefined {
  const stats = pids.map(statOf);
  return stats.includes(undefined) ? undefined : seconds(stats, [USER, SYSTEM]);
}

/** The CPU time of a process and of its children, running or exited. */
export function treeCpuSeconds(pid: number): number {
  const children = readdirSync("/proc")
    .filter((name) => /^\d+$/.test(name))
    .map((name) => statOf(Number(name)))
    .filter((stat) => stat?.[PARENT] === pid);
  return seconds([statOf(pid), ...children], [USER, SYSTEM, EXITED_CHILDREN_USER, EXITED_CHILDREN_SYSTEM]);
}

/** The CPU time of this process, and of its children that have exited. */
export function ownCpuSeconds(): number {
  return seconds([statOf(process.pid)], [USER, SYSTEM, EXITED_CHILDREN_USER, EXITED_CHILDREN_SYSTEM]);
}

/** The CPU time that all processes of the machine have used, with what the hypervisor has taken from it. */
export function machineCpuSeconds(): number {
  const [user, nice, system, , , , , steal] = readFileSync("/proc/stat", "utf8")
    .split(/ +/, 9)
    .slice(1)
    .map(Number);
  return (user! + nice! + system! + steal!) / TICKS_PER_SECOND;
}

/** The most resident memory that a process has had, in MiB. */
export function peakMebibytes(pid: number): number {
  return Number(/^VmHWM:\s+(\d+) kB$/m.exec(readFileSync(`/proc/${pid}/status`, "utf8"))![1]) / 1024;
}

/** The resident memory of a process and of its children, in MiB. A page that they share counts once. */
export function treeMebibytes(pid: number): number {
  const children = readdirSync("/proc")
    .map(Number)
    .filter((each) => statOf(each)?.[PARENT] === pid);
  return [pid, ...children].reduce((sum, each) => sum + proportionalKibibytes(each), 0) / 1024;
}

/** The resident memory of these processes, without files and shared memory such as PostgreSQL's buffers, in MiB. */
export function privateMebibytes(pids: readonly number[]): number {
  return pids.reduce((sum, each) => sum + proportionalKibibytes(each, "Pss_Anon"), 0) / 1024;
}

function proportionalKibibytes(pid: number, field: string = "Pss"): number {
  try {
    const rollup = readFileSync(`/proc/${pid}/smaps_rollup`, "utf8");
    return Number(new RegExp(`^${field}:\\s+(\\d+) kB$`, "m").exec(rollup)?.[1] ?? 0);
  } catch (error) {
    // It may have exited since it was listed.
    if (statOf(pid) === undefined) return 0;
    throw error;
  }
}

type Stat = readonly number[] | undefined;

function statOf(pid: number): Stat {
  try {
    // The name, in parentheses, may contain spaces.
    return readFileSync(`/proc/${pid}/stat`, "utf8").split(") ").at(-1)!.split(" ").map(Number);
  } catch {
    return undefined;
  }
}

function seconds(stats: readonly Stat[], fields: readonly number[]): number {
  const ticks = stats.flatMap((stat) => fields.map((field) => stat?.[field] ?? 0));
  return ticks.reduce((sum, each) => sum + each, 0) / TICKS_PER_SECOND;
}
