import { homedir } from "node:os";
import { join, resolve } from "node:path";

import { type Download, downloadFolder, type DownloadOptions, fetchWithMaven } from "../process/maven.ts";

/** The release that Weir runs for development and for most tests. */
export const KAFKA: Download = {
  prefix: "kafka",
  title: "Apache Kafka",
  megabytes: 43,
  pom: join(import.meta.dirname, "pom.xml"),
  goal: (folder) => ["dependency:copy-dependencies", "-DincludeScope=runtime", `-DoutputDirectory=${folder}`],
};

/** The cache that a user's clones share: `$XDG_CACHE_HOME/weir`, or `~/.cache/weir`. */
export function cacheFolder(): string {
  const base = process.env["XDG_CACHE_HOME"];
  return resolve(base !== undefined && base !== "" ? base : join(homedir(), ".cache"), "weir");
}

/** The cache folder for Kafka's jars. It may not exist yet. */
export function kafkaJarsFolder(cache: string): string {
  return downloadFolder(cache, KAFKA);
}

/** Returns the folder of Kafka's jars, and downloads them the first time. */
export function fetchKafkaJars(cache: string, options: DownloadOptions): Promise<string> {
  return fetchWithMaven(cache, KAFKA, options);
}
