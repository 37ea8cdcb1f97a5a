import { readdirSync, statSync } from "node:fs";
import { join } from "node:path";

import { root } from "./data-folder.ts";

/** Tests, build output, the Python package and hidden files, such as an editor's. */
const IGNORED = /^(\.|(dist|node_modules|python)$)|\.test\.ts$/;
const SOURCE = /\.(tsx?|mjs|json|html|css|svg|sql)$/;

/** When each source file among these files and folders of the repository was last modified, by its path. */
export function modifiedTimes(paths: readonly string[]): ReadonlyMap<string, number> {
  const times = new Map<string, number>();
  const visit = (path: string): void => {
    try {
      const stats = statSync(join(root, path));
      if (stats.isDirectory()) {
        for (const name of readdirSync(join(root, path))) if (!IGNORED.test(name)) visit(join(path, name));
      } else if (SOURCE.test(path)) times.set(path, stats.mtimeMs);
    } catch (error) {
      // An editor or git can remove a file at any moment.
      if ((error as NodeJS.ErrnoException).code !== "ENOENT") throw error;
    }
  };
  paths.forEach(visit);
  return times;
}
