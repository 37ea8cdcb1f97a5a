import { existsSync, realpathSync } from "node:fs";
import { delimiter, join, resolve } from "node:path";

import { IS_CLONE } from "#runtime/installation.ts";
import { root } from "./data-folder.ts";
import { quote } from "./panel.ts";

const LOCAL_BIN = "node_modules/.bin";

/** Returns what runs this installation's `weir` command from another terminal in the same folder. */
export function pasteableCommand(): string {
  if (IS_CLONE) return "npm run --silent weir --";
  const bin = resolve(root, "../cli/weir.mjs");
  const isOurs = (path: string | undefined): boolean =>
    path !== undefined && existsSync(path) && realpathSync(path) === bin;
  // npm and npx add node_modules/.bin to the PATH of this process only.
  const onPath = (process.env["PATH"] ?? "")
    .split(delimiter)
    .filter((folder) => !folder.endsWith(LOCAL_BIN))
    .map((folder) => join(folder, "weir"))
    .find(existsSync);
  if (isOurs(onPath)) return "weir";
  return isOurs(`${LOCAL_BIN}/weir`) ? `${LOCAL_BIN}/weir` : quote(bin);
}
