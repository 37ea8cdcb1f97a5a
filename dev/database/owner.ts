import { execFileSync, spawnSync } from "node:child_process";

/** A local user, in the form that `spawn` accepts. */
export interface Owner {
  readonly uid: number;
  readonly gid: number;
}

const NAME = "postgres";

/** Commands that create a system user, in the order in which they are tried: shadow, Debian, BusyBox. */
const ADD_USER_COMMANDS: readonly (readonly [string, ...string[]])[] = [
  ["useradd", "--system", "--user-group", "--no-create-home", NAME],
  ["adduser", "--system", "--group", "--no-create-home", NAME],
  ["adduser", "-S", "-D", "-H", NAME],
];

/**
 * Returns the user to run PostgreSQL as, since it does not run as root. For a non-root caller that is undefined (the
 * caller). Otherwise it is `postgres`, created if missing, or the built-in `_postgres` on macOS.
 */
export function postgresOwner(): Owner | undefined {
  if (process.getuid?.() !== 0) return undefined;
  const found = lookUp(NAME) ?? lookUp(`_${NAME}`);
  if (found !== undefined) return found;
  for (const [command, ...args] of ADD_USER_COMMANDS) {
    if (spawnSync(command, args, { stdio: "ignore" }).status !== 0) continue;
    const made = lookUp(NAME);
    if (made !== undefined) return made;
  }
  throw new Error(
    `PostgreSQL cannot run as root, and the user ${NAME} could not be created: create it, or set WEIR_DATABASE_URL.`,
  );
}

/** Whether this user, with only its primary group, can traverse a folder or execute a file. */
export function canEnter(user: Owner, path: string): boolean {
  // Use the shell's built-in test, because PATH may be anything.
  const script = ["-c", '[ -x "$1" ]', "sh", path];
  return spawnSync("/bin/sh", script, { ...user, cwd: "/", stdio: "ignore" }).status === 0;
}

function lookUp(name: string): Owner | undefined {
  const id = (flag: string): number =>
    Number(execFileSync("id", [flag, name], { stdio: ["ignore", "pipe", "ignore"] }));
  try {
    return { uid: id("-u"), gid: id("-g") };
  } catch {
    return undefined;
  }
}
