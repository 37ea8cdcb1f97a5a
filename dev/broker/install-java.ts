import { existsSync } from "node:fs";
import { delimiter, join } from "node:path";

/** The oldest Java on which Weir runs Kafka and OpenSearch. */
export const OLDEST_JAVA = 25;

/** What installs Java and Maven, by package manager. */
const STEPS: readonly (readonly [manager: string, ...steps: string[]])[] = [
  ["apt-get", "update", `install -y openjdk-${OLDEST_JAVA}-jre-headless maven`],
  ["dnf", `install -y java-${OLDEST_JAVA}-openjdk-headless maven`],
  ["zypper", `install -y java-${OLDEST_JAVA}-openjdk-headless maven`],
  ["pacman", "-S --needed jdk-openjdk maven"],
];

/** Homebrew's Java is not on the PATH until it is linked, and Homebrew refuses to run under sudo. */
const HOMEBREW = "brew install openjdk maven && brew link --force openjdk";

/** Returns the shell command that installs Java and Maven here, or undefined if the package manager is unknown. */
export function javaInstallCommand(
  has: (program: string) => boolean = isOnPath,
  isRoot: boolean = process.getuid?.() === 0,
): string | undefined {
  const [manager, ...steps] = STEPS.find(([name]) => has(name)) ?? [];
  if (manager === undefined) return has("brew") ? HOMEBREW : undefined;
  return steps.map((step) => `${isRoot ? "" : "sudo "}${manager} ${step}`).join(" && ");
}

/** Says how to install Java and Maven. A command is alone on the last line, so that it can be pasted. */
export function javaAdvice(command: string | undefined): string {
  return command === undefined
    ? `Get Java ${OLDEST_JAVA} from https://adoptium.net and Maven from https://maven.apache.org.`
    : `If your system has no package of Java ${OLDEST_JAVA}, as on Debian 12, get it from https://adoptium.net or conda-forge. ` +
        `Otherwise, to install Java and Maven, run:\n\n${command}`;
}

function isOnPath(program: string): boolean {
  return (process.env["PATH"] ?? "").split(delimiter).some((folder) => existsSync(join(folder, program)));
}
