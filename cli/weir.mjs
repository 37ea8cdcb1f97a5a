#!/usr/bin/env node
// This file must run on old Node.js versions too, to report that they are unsupported.
const [major, minor] = process.versions.node.split(".").map(Number);
if (major < 24 || (major === 24 && minor < 2)) {
  process.stderr.write(
    `weir needs Node.js 24.2 or newer, but this is ${process.version}. Run it as \`npx weir\` in the clone.\n`,
  );
  process.exit(2);
}
// The compile cache halves start-up time. It is imported after the check because old versions lack it.
const { enableCompileCache } = await import("node:module");
enableCompileCache();
const { main } = await import("./main.ts");
process.exitCode = await main(process.argv.slice(2));
