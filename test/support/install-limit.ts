/**
 * The time limit for a step that installs packages or compiles a program, and for the test or hook around it. It only ends a step
 * that hangs: with empty caches, and beside the other files of a run, such a step takes several minutes.
 */
export const INSTALL_MS = 1_200_000;
