import { execFileSync } from "node:child_process";
import { cpSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join, relative, resolve } from "node:path";

import { packSdk } from "./pack-sdk.ts";
import { toJavaScript } from "./to-javascript.ts";

// Builds dist/, the content of the package. Node.js does not run TypeScript under node_modules, so dist/ is a copy of the
// sources as JavaScript. It keeps their layout, so every relative path works as it does in a clone.

const root = resolve(import.meta.dirname, "../..");
const dist = join(root, "dist");

const FOLDERS = [
  "cli",
  "commands",
  "dev",
  "examples/demo",
  "lib",
  "migrations",
  "sdk",
  "serve",
  "server",
  "workers",
];
const NOT_SHIPPED = [
  /\.test\.ts$/,
  /\/(testing|dist|node_modules|package\.json|tsconfig[\w.]*\.json|README\.md)$/,
  /^sdk\/python$/,
  /^lib\/postgres\/schema\/ddl$/,
  // Of the scripts in dev/, only three are `weir` commands.
  /^dev\/(package|release-tier|site|broker\/older|(?!(init|start|token)\.ts)[\w.-]+\.(ts|mjs))$/,
];

rmSync(dist, { recursive: true, force: true });
copySources();
writeManifest();
// `weir init` copies this project, which stays TypeScript, together with the SDK's tarball.
cpSync(join(root, "examples/starter"), join(dist, "examples/starter"), { recursive: true });
// The compiled SDK also replaces its copy in dist/, which lacks type declarations, CommonJS, and syntax that browsers
// understand.
packSdk(join(dist, "examples/starter/vendor"), dist);
tool(
  "vite",
  "build",
  "console",
  "--outDir",
  join(dist, "console/dist"),
  "--emptyOutDir",
  "--logLevel",
  "warn",
);

function copySources(): void {
  const filter = (path: string): boolean => !NOT_SHIPPED.some((each) => each.test(relative(root, path)));
  for (const folder of FOLDERS) cpSync(join(root, folder), join(dist, folder), { recursive: true, filter });
  for (const name of readdirSync(dist, { recursive: true, encoding: "utf8" })) {
    if (!/\.(ts|mjs)$/.test(name)) continue;
    const file = join(dist, name);
    writeFileSync(file, toJavaScript(readFileSync(file, "utf8")));
    renameSync(file, file.replace(/\.ts$/, ".js"));
  }
}

/** Makes dist/ the root for imports such as "#core/…". */
function writeManifest(): void {
  const manifest = readFileSync(join(root, "package.json"), "utf8");
  const { version, type, imports } = JSON.parse(manifest) as Record<string, unknown>;
  writeFileSync(join(dist, "package.json"), `${JSON.stringify({ version, type, imports }, null, 2)}\n`);
}

/** A tool's output goes to standard error, because `npm pack` prints the tarball's name to standard output. */
function tool(command: string, ...args: readonly string[]): void {
  const env = { ...process.env, NODE_ENV: "production" };
  execFileSync(command, args, { cwd: root, env, stdio: ["ignore", process.stderr, process.stderr] });
}
