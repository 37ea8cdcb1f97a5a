// `npm run check`: installs what is missing, then runs dev/check.ts on the chosen Node.js.
import { join } from "node:path";

import { prepare, root, run } from "./install.mjs";

process.exitCode = await run(await prepare(), [join(root, "dev", "check.ts"), ...process.argv.slice(2)]);
