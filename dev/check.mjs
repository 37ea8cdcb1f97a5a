// `npm run check`: installs what is missing, then runs dev/check.ts.
import { join } from "node:path";

import { prepare, root, run } from "./install.mjs";

await prepare();
process.exitCode = await run(process.execPath, [join(root, "dev", "check.ts"), ...process.argv.slice(2)]);
