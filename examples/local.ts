import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { parseEnv } from "node:util";

import { openDataFolder } from "../dev/launcher/data-folder.ts";
import { ALL_SCOPES, devSecret, signDevToken } from "../dev/token.ts";
import "./resolve-sdk.ts";

// Loaded before an example, to run it from this clone. Your own service installs @weir/sdk and sets these variables itself.

const folder = openDataFolder();
const file = join(folder, "env");
if (!existsSync(file)) {
  process.stderr.write("Weir is not running. Run `npm start` in another terminal first.\n");
  process.exit(1);
}
const started = parseEnv(readFileSync(file, "utf8"));
Object.assign(process.env, {
  WEIR_URL: started["WEIR_URL"],
  WEIR_TOKEN: await signDevToken(devSecret(folder), {
    scopes: ALL_SCOPES,
    subject: "example",
    ttlMs: 24 * 3_600_000,
  }),
  // `npm start` relays an outbox in its own database.
  DATABASE_URL: started["WEIR_DATABASE_URL"],
});
