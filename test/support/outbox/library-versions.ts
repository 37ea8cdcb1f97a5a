import { afterAll, beforeAll } from "vitest";

import { INSTALL_MS } from "../install-limit.ts";
import { createProject } from "../sdk/installed.ts";

// The versions that the release tier tests besides the installed ones. docs/reference/inbox.md and each file in
// sdk/inbox/adapters/ list them.

export const WITH_POSTGRES_JS_3: readonly string[] = ["postgres@3.4.12"];

/** Versions that are about a year old. */
export const OLDER_LIBRARIES: readonly string[] = [
  "pg@8.16.3",
  "postgres@3.4.7",
  "drizzle-orm@0.44.7",
  "kysely@0.28.7",
  "typeorm@0.3.27",
  "@prisma/client@6.19.0",
  "@prisma/adapter-pg@6.19.0",
];

export const OLDEST_KYSELY: readonly string[] = ["pg@8.16.3", "kysely@0.27.6"];

/** Installs packages before the current suite, and returns their folder. */
export function installForSuite(packages: readonly string[]): string {
  const project = createProject();
  beforeAll(async () => void (await project.install(packages)), INSTALL_MS);
  afterAll(() => project[Symbol.dispose]());
  return project.folder;
}
