// `npm run build:package`, which `npm pack` and an installation from a git URL run too: builds dist/.
import { existsSync } from "node:fs";
import { join } from "node:path";

import { fail, root, run } from "./install.mjs";

if (!existsSync(join(root, "node_modules", "vite")))
  fail("Weir cannot be built without its development dependencies. Run: npm ci");
const build = join(root, "dev", "package", "build.ts");
process.exitCode = await run(process.execPath, ["--disable-warning=ExperimentalWarning", build]);
