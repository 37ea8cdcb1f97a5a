import { existsSync, realpathSync } from "node:fs";
import { delimiter, join, resolve } from "node:path";

import { IS_CLONE } from "#runtime/installation.ts";
import { root } from "./data-folder.ts";
import { quote } from "./panel.ts";

const LOCAL_BIN = "node_modules/.bin";
const BIN = resolve(root, IS_CLONE ? "cli/weir.mjs" : "../cli/weir.mjs");

/** Returns what runs this installation's `weir` command from another terminal in the same folder. */
export function pasteableCommand(): string {
  if (IS_CLONE) return "npm run --silent weir --";
  const command = commandAnywhere();
  return command !== "weir" && isOurs(`${LOCAL_BIN}/weir`) ? `${LOCAL_BIN}/weir` : command;
}

/** Returns what starts Weir with the demo, as the manual has it for this kind of installation. */
export function demoCommand(): string {
  return IS_CLONE ? "npm start -- --demo" : `${pasteableCommand()} start --demo`;
}

/** Returns what runs this installation's `weir` command from a terminal in any folder. */
export function commandAnywhere(): string {
  // npm and npx add node_modules/.bin to the PATH of this process only.
  const onPath = (process.env["PATH"] ?? "")
    .split(delimiter)
    .filter((folder) => !folder.endsWith(LOCAL_BIN))
    .map((folder) => join(folder, "weir"))
    .find(existsSync);
  return isOurs(onPath) ? "weir" : quote(BIN);
}

function isOurs(path: string | undefined): boolean {
  return path !== undefined && existsSync(path) && realpathSync(path) === BIN;
}
