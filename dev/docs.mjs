// `npm run docs`: installs what is missing, then runs dev/site/main.ts.
import { join } from "node:path";

import { prepare, root, run } from "./install.mjs";

await prepare();
process.exitCode = await run(process.execPath, [join(root, "dev/site/main.ts"), ...process.argv.slice(2)]);
