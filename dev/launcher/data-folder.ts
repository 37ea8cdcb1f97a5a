import { randomBytes } from "node:crypto";
import {
  accessSync,
  constants,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { join, resolve } from "node:path";

import { IS_CLONE } from "#runtime/installation.ts";
import { localDataFolder } from "#runtime/local-weir.ts";

const SECRET_BYTES = 32;

/** The root of the code: the repository, or dist/ in the installed package. */
export const root: string = resolve(import.meta.dirname, "../..");

/** The folder that relative paths in settings start from. */
export const workingFolder: string = IS_CLONE ? root : process.cwd();

/** The path of the data folder, which may not exist. */
export function dataFolderPath(): string {
  return localDataFolder(workingFolder);
}

/**
 * Returns the launcher's data folder: `WEIR_DEV_DATA_DIR`, or `.weir` in the working folder. Creates it if missing, and
 * throws a one-line error if it is not writable.
 */
export function openDataFolder(): string {
  const folder = dataFolderPath();
  const isNew = !existsSync(folder);
  const logs = join(folder, "log");
  const probe = join(folder, `.probe-${process.pid}`);
  try {
    mkdirSync(logs, { recursive: true });
    writeFileSync(probe, "");
    rmSync(probe);
    // The folder holds keys, and may be inside the user's own repository.
    if (isNew) writeFileSync(join(folder, ".gitignore"), "*\n");
  } catch (error) {
    throw unwritable("data folder", folder, error);
  }
  // Another user, such as root through sudo, may have run the launcher here before.
  for (const each of [logs, ...filesIn(folder), ...filesIn(logs)]) {
    try {
      accessSync(each, constants.R_OK | constants.W_OK);
    } catch (error) {
      throw unwritable(each === logs ? "folder" : "file", each, error);
    }
  }
  return folder;
}

function filesIn(folder: string): string[] {
  return readdirSync(folder, { withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map(({ name }) => join(folder, name));
}

function unwritable(kind: string, path: string, error: unknown): Error {
  const owner = ownerOf(path);
  const ownerNote = owner === undefined || owner === process.getuid?.() ? "" : `; it belongs to uid ${owner}`;
  const ownerAdvice = ownerNote === "" ? "" : "start as that user, take ownership (sudo chown -R), or ";
  return new Error(
    `The ${kind} ${path} cannot be written (${(error as NodeJS.ErrnoException).code}${ownerNote}): ` +
      `${ownerAdvice}set WEIR_DEV_DATA_DIR to another folder.`,
    { cause: error },
  );
}

/** Undefined if the path does not exist or one of its parents is not a folder. */
function ownerOf(path: string): number | undefined {
  try {
    return statSync(path).uid;
  } catch {
    return undefined;
  }
}

/** Reads a secret of 256 random bits in hexadecimal. If the file is missing, creates it readable only by its owner. */
export function readOrCreateSecret(file: string): string {
  try {
    writeFileSync(file, `${randomBytes(SECRET_BYTES).toString("hex")}\n`, { mode: 0o600, flag: "wx" });
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "EEXIST") throw error;
  }
  const secret = readFileSync(file, "utf8").trim();
  if (!/^[0-9a-f]{64}$/.test(secret))
    throw new Error(
      `${file} does not contain a key of 64 hexadecimal digits. Delete it to generate a new one.`,
    );
  return secret;
}
