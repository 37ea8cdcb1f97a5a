// `npm run docs`: installs what is missing, then runs dev/site/main.ts on the chosen Node.js.
import { join } from "node:path";

import { prepare, root, run } from "./install.mjs";

process.exitCode = await run(await prepare(), [join(root, "dev/site/main.ts"), ...process.argv.slice(2)]);
