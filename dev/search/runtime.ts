import { execFileSync, spawnSync } from "node:child_process";
import { existsSync, realpathSync } from "node:fs";
import { delimiter, dirname, join } from "node:path";

import { javaMajor } from "../broker/choose-runtime.ts";
import { javaAdvice, javaInstallCommand, OLDEST_JAVA } from "../broker/install-java.ts";
import { FALLBACK_ROOT, makeEnterable } from "../database/fallback-folder.ts";
import { canEnter, type Owner, postgresOwner } from "../database/owner.ts";
import { type Download, type DownloadOptions, fetchWithMaven } from "../process/maven.ts";

/** A download of OpenSearch. */
export interface Distribution extends Download {
  /** The folder that it unpacks to. */
  readonly home: string;
}

const OPENSEARCH: Distribution = {
  home: "opensearch-3.6.0",
  prefix: "opensearch",
  title: "OpenSearch",
  megabytes: 162,
  pom: join(import.meta.dirname, "pom.xml"),
  goal: (folder) => [
    "dependency:unpack-dependencies",
    "-DexcludeTransitive=true",
    `-DoutputDirectory=${folder}`,
    `-DmarkersDirectory=${folder}`,
  ],
  finish: (folder) => void execFileSync("chmod", ["-R", "a+rX", folder]),
};

/** The Java that runs OpenSearch, and the user that runs it. */
export interface OpenSearchJava {
  readonly javaHome: string;
  /** Undefined means the caller. OpenSearch does not run as root, so root lends it PostgreSQL's user. */
  readonly user: Owner | undefined;
}

/** What a node needs. */
export interface OpenSearchRuntime extends OpenSearchJava {
  /** The folder of the distribution. */
  readonly home: string;
}

/**
 * Finds the Java on the PATH.
 *
 * @throws Error that says what to install, if it is missing or too old.
 */
export function findOpenSearchJava(env: NodeJS.ProcessEnv = process.env): OpenSearchJava {
  const user = postgresOwner();
  const folders = (env["PATH"] ?? "").split(delimiter);
  const java = folders.map((folder) => join(folder, "java")).find(existsSync);
  if (java === undefined) throw needsJava("there is no Java on the PATH");
  if (user !== undefined && !canEnter(user, java))
    throw needsJava(`its user (uid ${user.uid}) cannot run ${java}`);
  // On macOS, the java on the PATH only starts the real one.
  const { stderr } = spawnSync(java, ["-XshowSettings:properties", "-version"], { encoding: "utf8" });
  const major = javaMajor(stderr);
  if (major === undefined || major < OLDEST_JAVA)
    throw needsJava(`the one on the PATH ${major === undefined ? "does not run" : `is Java ${major}`}`);
  return { javaHome: /java\.home = (.+)/.exec(stderr)?.[1] ?? dirname(dirname(realpathSync(java))), user };
}

function needsJava(problem: string): Error {
  return new Error(
    `OpenSearch needs Java ${OLDEST_JAVA} or newer, and ${problem}. ${javaAdvice(javaInstallCommand())}`,
  );
}

/** Downloads OpenSearch the first time: into the cache, or to where its user can read it. */
export async function fetchOpenSearch(
  cache: string,
  java: OpenSearchJava,
  options: DownloadOptions,
  distribution: Distribution = OPENSEARCH,
): Promise<OpenSearchRuntime> {
  const isShared = java.user !== undefined && !canEnter(java.user, cache);
  if (isShared) makeEnterable(FALLBACK_ROOT);
  const folder = await fetchWithMaven(isShared ? FALLBACK_ROOT : cache, distribution, options);
  return { ...java, home: join(folder, distribution.home) };
}
