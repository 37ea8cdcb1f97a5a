// `npm start` and `npm test` run this first. They go on with the shell's `exec`, so that npm's signals reach the program
// and not the shell. Windows has neither `exec` nor those signals.
if (process.platform === "win32") {
  process.stderr.write(
    "Weir needs Linux or macOS. On Windows, clone and run it inside WSL (wsl --install).\n",
  );
  process.exitCode = 1;
}
