// npm runs this after `npm ci` and `npm install` in a clone, and while it prepares an installation from a git URL.
import "#runtime/versions/require-node.mjs";

// npm sets this variable only for a git URL.
if (process.env._PACOTE_NO_PREPARE_) void import("./build.mjs");
