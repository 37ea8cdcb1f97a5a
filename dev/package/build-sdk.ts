import { execFileSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join, resolve } from "node:path";

// Compiles the SDK with its type declarations into sdk/dist, or into the folder given as the argument: as ES modules,
// and again as CommonJS in cjs/.

const root = resolve(import.meta.dirname, "../..");
const dist = resolve(process.argv[2] ?? join(root, "sdk/dist"));

compile("tsconfig.build.json", dist);
compile("tsconfig.cjs.json", join(dist, "cjs"));
writeFileSync(join(dist, "cjs/package.json"), '{ "type": "commonjs", "sideEffects": false }\n');

/** The output goes to standard error, because `npm pack` prints the tarball's name to standard output. */
function compile(project: string, outDir: string): void {
  execFileSync("tsc", ["-p", join(root, "sdk", project), "--outDir", outDir], {
    stdio: ["ignore", process.stderr, process.stderr],
  });
}
