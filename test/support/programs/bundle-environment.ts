import { join } from "node:path";
import { pathToFileURL } from "node:url";

import { SCRIPTS } from "../process.ts";

const ROOT = join(import.meta.dirname, "../../..");

/**
 * Returns the environment with which a launcher runs the server, the workers and the `weir` command from the run's bundle,
 * which starts several times faster than the sources. The launcher itself still runs from its sources.
 */
export function bundleEnvironment(): Readonly<Record<"NODE_OPTIONS", string>> {
  const bundled = Object.entries({ ...SCRIPTS, weir: "cli/weir.mjs" }).map(([name, script]) => [
    join(ROOT, script),
    pathToFileURL(join(process.env["WEIR_TEST_BUNDLE"]!, `${name}.mjs`)).href,
  ]);
  // The first module that Node.js resolves after this one is the process's script.
  const preload = `const url = ${JSON.stringify(Object.fromEntries(bundled))}[process.argv[1]];
    const hooks = url && process.getBuiltinModule("node:module").registerHooks({
      resolve: () => (hooks.deregister(), { url, shortCircuit: true }),
    });`;
  return { NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(preload)}` };
}
