import { copyFileSync, existsSync, mkdirSync, readFileSync, symlinkSync, unlinkSync } from "node:fs";
import { dirname, join } from "node:path";

import { ROOT, shell } from "../support/programs/package.ts";
import { listFiles } from "../support/repository.ts";

/** The fields used from the packed package.json. */
interface Manifest {
  readonly bin: Readonly<Record<string, string>>;
  readonly dependencies: object;
  readonly optionalDependencies: object;
}

/** Builds and packs a copy of the working tree in a new folder, and returns the path of the tarball. */
export async function pack(folder: string): Promise<string> {
  for (const file of listFiles()) copyFileSync(join(ROOT, file), withParent(join(folder, file)));
  symlinkSync(join(ROOT, "node_modules"), join(folder, "node_modules"));
  await shell(folder, "npm run --silent prepack");
  // npm would read every installed package, although none goes into the tarball.
  unlinkSync(join(folder, "node_modules"));
  return join(folder, await shell(folder, "npm pack --silent --ignore-scripts"));
}

/**
 * Lays out a new project as pnpm would, without a registry. Its node_modules has the tarball's files and commands, and links to
 * this checkout's copies of the dependencies that the tarball declares. The package cannot load any other library.
 */
export async function unpack(tarball: string, project: string): Promise<void> {
  const modules = join(project, "node_modules");
  const installed = join(modules, "@weir/platform");
  mkdirSync(installed, { recursive: true });
  await shell(installed, `tar -xzf '${tarball}' --strip-components=1`);
  const { bin, dependencies, optionalDependencies } = JSON.parse(
    readFileSync(join(installed, "package.json"), "utf8"),
  ) as Manifest;
  const inCheckout = (name: string): string => join(ROOT, "node_modules", name);
  const forThisPlatform = Object.keys(optionalDependencies).filter((name) => existsSync(inCheckout(name)));
  for (const name of [...Object.keys(dependencies), ...forThisPlatform])
    symlinkSync(inCheckout(name), withParent(join(modules, name)));
  for (const [name, script] of Object.entries(bin))
    symlinkSync(join(installed, script), withParent(join(modules, ".bin", name)));
}

/** Creates the folder of a path, and returns the path. */
function withParent(path: string): string {
  mkdirSync(dirname(path), { recursive: true });
  return path;
}
