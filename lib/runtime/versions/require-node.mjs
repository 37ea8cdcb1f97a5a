// Ends the process if its Node.js cannot run Weir. This file and the files that import it must load on Node.js 12,
// which Ubuntu 22.04 has, so they use no `?.`, `??` or top-level `await`.

const OLDEST_NODE = 26;

if (parseInt(process.versions.node) < OLDEST_NODE) {
  process.stderr.write(
    `Node.js ${process.versions.node} is too old for Weir. Install Node.js ${OLDEST_NODE} or newer from https://nodejs.org.\n`,
  );
  process.exit(2);
}
