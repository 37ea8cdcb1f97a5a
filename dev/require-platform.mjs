// The npm scripts run this first, so that a system that cannot run them gets one line that says what to do.
import "#runtime/versions/require-node.mjs";

// The scripts go on with the shell's `exec`, so that npm's signals reach the program and not the shell. Windows has
// neither `exec` nor those signals.
if (process.platform === "win32") {
  process.stderr.write(
    "Weir needs Linux or macOS. On Windows, clone and run it inside WSL (wsl --install).\n",
  );
  process.exitCode = 1;
}
