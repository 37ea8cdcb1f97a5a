// Gives this process a global `Temporal`. Some distributors, such as conda-forge, build Node.js without one.
// It is plain JavaScript, so that the CLI can import it without depending on the types of lib/runtime.
import { createRequire } from "node:module";

const require = createRequire(import.meta.url);

// Unlike `await import`, this finishes before the next module runs.
if (!("Temporal" in globalThis)) require("temporal-polyfill/global");
