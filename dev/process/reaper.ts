import { spawn, type ChildProcess } from "node:child_process";

import { type Journal, type StartedProcess } from "./journal.ts";

/** How long a process may take to exit before it is killed, in tenths of a second. */
const GRACE = 100;

/**
 * The reaper's shell script. It reads "+ pid signal" and "- pid" lines until its input closes, which happens however
 * the parent exits. Then it stops the remaining processes one at a time, in reverse order. A zombie (state Z on Linux)
 * counts as exited.
 */
const REAPER_SCRIPT = `
children=""
while read -r change pid signal; do
  case $change in
    +) children="$pid:$signal $children" ;;
    -) left=""; for each in $children; do case $each in $pid:*) ;; *) left="$left$each " ;; esac; done; children=$left ;;
  esac
done
lives() {
  kill -0 "$1" || return 1
  [ -r "/proc/$1/stat" ] || return 0
  read -r stat < "/proc/$1/stat" || return 1
  case \${stat##*) } in Z*|X*) return 1 ;; esac
}
for each in $children; do
  pid=\${each%:*}
  kill -s "\${each#*:}" "$pid"
  waited=0
  while lives "$pid" && [ $waited -lt ${GRACE} ]; do sleep 0.1; waited=$((waited + 1)); done
  kill -s KILL "$pid"
done
`;

let reaper: ChildProcess | undefined;

/**
 * Ensures that a process does not outlive this one, even if this one is killed. Once the processes registered after it
 * have exited, it gets `signal`, and SIGKILL ten seconds later. Returns a function to call when the process has exited.
 */
export function stopOnExit(pid: number, signal: NodeJS.Signals = "SIGKILL"): () => void {
  reaper ??= startReaper();
  const { stdin } = reaper;
  stdin?.write(`+ ${pid} ${signal.slice("SIG".length)}\n`);
  return () => stdin?.write(`- ${pid}\n`);
}

/**
 * Ensures that a new child is stopped if this process is killed. With a journal it is stopped gracefully and in order,
 * and the journal's next reader stops it if it survives. Without one it is killed immediately. Returns a function to
 * call when the child has exited.
 */
export function trackChild(started: StartedProcess, journal: Journal | undefined): () => void {
  if (journal === undefined) return stopOnExit(started.pid);
  const unregister = stopOnExit(started.pid, started.stopSignal);
  journal.add(started, reaper?.pid);
  return unregister;
}

/** The reaper has its own process group, so Ctrl-C does not reach it. */
function startReaper(): ChildProcess {
  const child = spawn("sh", ["-c", REAPER_SCRIPT], { detached: true, stdio: ["pipe", "ignore", "ignore"] });
  // If the reaper was killed, this process can still continue.
  child.stdin?.on("error", () => {});
  // Neither the reaper nor its pipe should keep this process alive.
  child.unref();
  (child.stdin as unknown as { unref(): void }).unref();
  return child;
}
