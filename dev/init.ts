import { lstatSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join, relative, resolve } from "node:path";

import { IS_CLONE } from "#runtime/installation.ts";
import { commandAnywhere } from "./launcher/command.ts";
import { root } from "./launcher/data-folder.ts";
import { quote } from "./launcher/panel.ts";

// `weir init`. cli/platform/commands.ts has checked the arguments.

/** The contents of files, by their paths in the project. */
type Files = ReadonlyArray<readonly [path: string, content: Buffer]>;

try {
  const folder = resolve(process.argv[2]!);
  const starter = readFiles(join(root, "examples/starter"));
  requireAbsent(folder, starter);
  // The package's starter project already contains the SDK.
  const sdk = IS_CLONE ? await buildSdk() : [];
  requireAbsent(folder, sdk);
  for (const [path, content] of [...starter, ...sdk]) {
    mkdirSync(dirname(join(folder, path)), { recursive: true });
    writeFileSync(join(folder, path), content, { flag: "wx" });
  }
  process.stdout.write(describeNextSteps(folder));
} catch (error) {
  process.stderr.write(`Cannot create the project: ${(error as Error).message}\n`);
  process.exitCode = 1;
}

function readFiles(folder: string): Files {
  return readdirSync(folder, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map(({ parentPath, name }) => [
      // npm leaves a file named .gitignore out of a package, so the starter project has it without the dot.
      relative(folder, join(parentPath, name === "gitignore" ? ".gitignore" : name)),
      readFileSync(join(parentPath, name)),
    ]);
}

/** Throws if one of the files exists, or if a file is in the place of one of their folders. */
function requireAbsent(folder: string, files: Files): void {
  const taken = files.flatMap(([path]) => findObstacle(join(folder, path)) ?? []);
  if (taken.length === 0) return;
  const list = [...new Set(taken)].map((path) => `\n  ${path}`).join("");
  throw new Error(`these files already exist.${list}\nNothing was changed. Choose a new or empty folder.`);
}

function findObstacle(file: string): string | undefined {
  try {
    lstatSync(file);
    return file;
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code === "ENOENT") return undefined;
    if (code === "ENOTDIR") return findObstacle(dirname(file));
    throw error;
  }
}

async function buildSdk(): Promise<Files> {
  const { packSdk } = await import("./package/pack-sdk.ts");
  process.stderr.write("Building the SDK from this clone.\n");
  const folder = mkdtempSync(join(tmpdir(), "weir-init-"));
  try {
    packSdk(join(folder, "vendor"));
    return readFiles(folder);
  } finally {
    rmSync(folder, { recursive: true });
  }
}

function describeNextSteps(folder: string): string {
  const weir = commandAnywhere();
  return `Created a project with two services in ${folder}.

Start Weir, and leave it running:

  cd ${quote(folder)}
  ${weir} start --no-kafka

When Weir is running, run the project in a second terminal:

  cd ${quote(folder)}
  npm install
  export WEIR_TOKEN=$(${weir} token)
  npm start
`;
}
