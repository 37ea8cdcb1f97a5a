import { randomBytes } from "node:crypto";
import { existsSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { isAbsolute, join, relative, resolve } from "node:path";
import { z } from "zod";

import { claimedFolder, claimFolder, createFolder, FALLBACK_ROOT, makeEnterable } from "./fallback-folder.ts";
import { postgresBinaries } from "./binaries.ts";
import { canEnter, postgresOwner, type Owner } from "./owner.ts";

const PASSWORD_BYTES = 24;

/** Where PostgreSQL's files are, and which user it runs as. */
export interface PostgresLocation {
  readonly dataDir: string;
  readonly binaries: string;
  readonly password: string;
  /** True if the data already existed but its password was lost and must be replaced. */
  readonly isPasswordNew: boolean;
  readonly user: Owner | undefined;
  /** True if the data is outside the data folder, because PostgreSQL's user cannot access that. */
  readonly isFallback: boolean;
}

/** `folder` is relative if it is inside the data folder, so that the two can be moved and copied together. */
const stateSchema = z.object({ folder: z.string().min(1), password: z.string().min(1) });

/**
 * Chooses where PostgreSQL keeps its data, and saves the choice in the data folder's `postgres.json`. That is the data
 * folder itself, or a folder in /var/lib/weir-dev if we are root and PostgreSQL's user cannot access the data folder.
 * The password is generated here and stored only in that file. If the file is lost, the data is found again and gets a
 * new password. Data is never removed.
 *
 * @throws Error with one line if the data belongs to another data folder, or PostgreSQL's user cannot access it.
 */
export async function choosePostgresLocation(
  dataFolder: string,
  fallbackRoot: string = FALLBACK_ROOT,
): Promise<PostgresLocation> {
  const inside = join(dataFolder, "postgres");
  const stateFile = join(dataFolder, "postgres.json");
  const state = readState(stateFile);
  const found = findData(dataFolder, inside, state?.folder, fallbackRoot);
  const user = (found === undefined ? undefined : ownerOf(found)) ?? postgresOwner();
  const folder =
    found ?? (user === undefined || canEnter(user, dataFolder) ? inside : createFolder(fallbackRoot));
  makeEnterable(folder);
  const isFallback = folder !== inside;
  if (isFallback) claimFolder(folder, dataFolder);
  if (user !== undefined && !canEnter(user, folder))
    throw new Error(
      `PostgreSQL's data is in ${folder}, which its user (uid ${user.uid}) cannot access: ` +
        "run chmod o+x on the parent folders, or move the data folder to an accessible place.",
    );
  const password = state?.password ?? randomBytes(PASSWORD_BYTES).toString("hex");
  const saved = isFallback ? folder : relative(dataFolder, folder);
  if (state?.folder !== saved || state.password !== password)
    writeFileSync(stateFile, `${JSON.stringify({ folder: saved, password })}\n`, { mode: 0o600 });
  return {
    dataDir: join(folder, "data"),
    binaries: await postgresBinaries(user, fallbackRoot),
    password,
    isPasswordNew: found !== undefined && state === undefined,
    user,
    isFallback,
  };
}

/** Returns the folder that holds this data folder's cluster, or undefined if there is none yet. */
function findData(
  dataFolder: string,
  inside: string,
  saved: string | undefined,
  fallbackRoot: string,
): string | undefined {
  // Trust a saved absolute path only for a fallback folder. Data inside the data folder moves and is copied with it.
  const named = saved === undefined ? undefined : resolve(dataFolder, saved);
  if (named !== undefined && isAbsolute(saved ?? "") && isBelow(fallbackRoot, named) && hasCluster(named))
    return named;
  if (hasCluster(inside)) return inside;
  // Without a log, PostgreSQL has never run for this folder, so any fallback data belongs to a deleted folder.
  const hasRun = existsSync(join(dataFolder, "log", "postgres.log"));
  return hasRun ? claimedFolder(fallbackRoot, dataFolder, hasCluster) : undefined;
}

function isBelow(parent: string, path: string): boolean {
  const relativePath = relative(parent, path);
  return relativePath !== "" && !relativePath.startsWith("..") && !isAbsolute(relativePath);
}

function hasCluster(folder: string): boolean {
  return existsSync(join(folder, "data", "PG_VERSION"));
}

function readState(file: string): z.infer<typeof stateSchema> | undefined {
  try {
    return stateSchema.parse(JSON.parse(readFileSync(file, "utf8")));
  } catch {
    return undefined;
  }
}

/** When running as root, keep using the user who created the cluster. */
function ownerOf(folder: string): Owner | undefined {
  if (process.getuid?.() !== 0) return undefined;
  const stat = statSync(join(folder, "data"), { throwIfNoEntry: false });
  return stat === undefined || stat.uid === 0 ? undefined : { uid: stat.uid, gid: stat.gid };
}
